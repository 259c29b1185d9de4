#include "common/api/read/arrow_answer.h"

#include <algorithm>
#include <utility>

#include "common/api/read/result_stream.h"
#include "common/base/request_budget.h"
#include "common/query/arrow/batch_builder.h"
#include "common/query/arrow/ipc.h"
#include "common/query/arrow/schema.h"

namespace dunlin::api {

namespace {

// An agent has a few batches in memory for each of its queries.
constexpr std::size_t kHeldBatchBytes = 256 << 10, kArrowPartBytes = 64 << 10;

using query::arrow::Batch;
using query::arrow::Columns;

// Sends the body of an answer whose types are known.
class ArrowBody {
 public:
  ArrowBody(Columns schema, http::Deferred& out, std::stop_token stop)
      : schema_(std::move(schema)), out_(out), stop_(std::move(stop)) {
    put_schema(schema_, put_);
  }
  ArrowBody(const ArrowBody&) = delete;
  ArrowBody& operator=(const ArrowBody&) = delete;

  const Columns& schema() const { return schema_; }

  // A part never ends between two messages, where a cut would look like the end: messages end at
  // multiples of 8, and after the first part, no part does.
  Result<void> send(const Batch& exact, std::string_view completeness = "") {
    DUNLIN_ASSIGN(const Batch batch, convert(exact, schema_));
    put_batch(batch, completeness, put_);
    Result<void> sent;
    std::size_t at = 0;
    while (sent.ok() && unsent_.size() - at > part_bytes_) {
      sent = out_.write(unsent_.substr(at, part_bytes_), stop_);
      at += std::exchange(part_bytes_, kArrowPartBytes);
    }
    unsent_.erase(0, at);
    return sent;
  }

  // Ends with the last batch, which has `completeness` as its metadata, or else with the error.
  void end(Result<void> outcome, const Batch& last,
           const std::optional<node::Completeness>& completeness) {
    if (outcome.ok()) outcome = send(last, completeness ? completeness->to_json() : "");
    (outcome.ok() ? query::arrow::put_end : query::arrow::put_failure)(put_);
    if (outcome.ok()) return out_.end(std::move(unsent_));
    out_.fail(http::problem(outcome.error()), unsent_);
  }

 private:
  const Columns schema_;
  http::Deferred& out_;
  const std::stop_token stop_;
  std::string unsent_;
  const query::arrow::Put put_ = [this](std::string_view bytes) { unsent_ += bytes; };
  std::size_t part_bytes_ = kArrowPartBytes + 4;
};

// Learns the types of all rows, and holds their exact batches in a spool as long as it has room.
class HeldRows final : public query::arrow::BatchBuilder {
 public:
  explicit HeldRows(Spool::Options file)
      : BatchBuilder(kHeldBatchBytes),
        spool_(std::in_place, std::move(file), std::bind_front(&HeldRows::take, this)) {}

  // Call it after the last row.
  Columns choose_schema() {
    last_ = cut();
    chooser_.note(last_);
    return chooser_.choose(columns());
  }
  bool has_all() const { return spool_.has_value(); }

  void send(ArrowBody& body, const std::optional<node::Completeness>& completeness) {
    body_ = &body;
    body.end(spool_ ? spool_->flush() : Result<void>(), last_, completeness);
  }

 private:
  Result<void> on_part() override {
    RequestBudget::progress();
    if (std::chrono::steady_clock::now() >= deadline_)
      return {Errc::timeout, "the query took more than 10 minutes"};
    if (!is_full()) return {};
    const Batch exact = cut();
    chooser_.note(exact);
    if (!spool_) return {};
    std::string bytes;
    put_exact(Columns(columns().size()), exact, "",
              [&bytes](std::string_view more) { bytes += more; });
    Result<void> held = spool_->write(std::move(bytes));
    if (!overflows_) return held;
    spool_.reset();
    return {};
  }

  // Without patience, the spool waits only if its file takes no more.
  Result<void> take(std::string& bytes, std::chrono::milliseconds wait) {
    if (body_ == nullptr && wait.count() == 0) return {};
    if (body_ == nullptr) {
      overflows_ = true;
      return {Errc::too_large, "the result does not fit in the temporary file"};
    }
    unread_ += std::exchange(bytes, {});
    std::string_view rest = unread_;
    while (true) {
      DUNLIN_ASSIGN(const auto read, query::arrow::take_exact(rest));
      if (!read) break;
      DUNLIN_TRY(body_->send(read->batch));
    }
    unread_.erase(0, unread_.size() - rest.size());
    return {};
  }

  std::optional<Spool> spool_;
  const std::chrono::steady_clock::time_point deadline_ =
      std::chrono::steady_clock::now() + http::Deferred::Limits().time_max;
  query::arrow::SchemaChooser chooser_;
  Batch last_;
  ArrowBody* body_ = nullptr;
  bool overflows_ = false;
  std::string unread_;
};

// Sends the rows of a query's second run, which may differ from those of the first.
class PassedRows final : public query::arrow::BatchBuilder {
 public:
  explicit PassedRows(ArrowBody& body) : BatchBuilder(kHeldBatchBytes), body_(body) {}

  void end(Result<void> outcome, const node::AssessAnswer& assess) {
    if (outcome.ok()) outcome = check_columns();
    body_.end(outcome, cut(), outcome.ok() ? assess() : std::nullopt);
  }

 private:
  Result<void> on_part() override {
    RequestBudget::progress();
    if (!is_full()) return {};
    DUNLIN_TRY(check_columns());
    return body_.send(cut());
  }

  Result<void> check_columns() const {
    using query::arrow::Column;
    const Columns now = query::arrow::SchemaChooser().choose(columns());
    if (std::ranges::equal(now, body_.schema(), {}, &Column::name, &Column::name)) return {};
    return {Errc::closed, "the columns have changed during the query; ask again"};
  }

  ArrowBody& body_;
};

}  // namespace

void answer_as_arrow(const std::function<Result<void>(query::RowSink&)>& run,
                     const node::AssessAnswer& assess, Spool::Options file, http::Deferred& out,
                     const std::stop_token& stop) {
  file.patience = {};
  HeldRows rows(std::move(file));
  if (const Result<void> ran = run(rows); !ran.ok()) return out.fail(http::problem(ran.error()));
  const std::optional<node::Completeness> completeness = assess();
  http::Response head{.content_type = query::arrow::kMediaType};
  if (completeness) add_note_header(head, completeness->note());
  // Once the snapshot is released, a slow client needs no second file.
  if (rows.has_all()) out.set_limits({});
  out.begin(std::move(head));
  ArrowBody body(rows.choose_schema(), out, stop);
  if (rows.has_all()) return rows.send(body, completeness);
  PassedRows again(body);
  again.end(run(again), assess);
}

}  // namespace dunlin::api
