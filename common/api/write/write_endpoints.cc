#include "common/api/write/write_endpoints.h"

#include <nlohmann/json.hpp>

#include "common/api/write/quick_appender.h"
#include "common/base/problems/problem_table.h"
#include "common/base/request_budget.h"
#include "common/base/text/text.h"
#include "common/base/time/dated_ahead.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/formats/field_spec.h"
#include "common/http/deferred.h"
#include "common/http/request_reader.h"

namespace dunlin::api {

namespace {

// The thread that polls parses a body of up to this size, which takes less than a millisecond.
constexpr std::size_t kQuickBytesMax = 8 << 10;

// Returns a response with the header by which clients recognise InfluxDB.
http::Response as_influxdb(int status, const nlohmann::json& body = {}) {
  return {.status = status,
          .body = status == 204
                      ? ""
                      : body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n",
          .headers = {{"X-Influxdb-Version", "1.8.10"}, {"X-Influxdb-Build", "Dunlin"}}};
}

// Clients of version 1 show `error`, and those of version 2 `message`.
http::Response influxdb_error(int status, const std::string& text) {
  return as_influxdb(
      status,
      {{"error", text}, {"code", status < 500 ? "invalid" : "unavailable"}, {"message", text}});
}

http::Response influxdb_error(const Error& error) {
  return influxdb_error(http::problem(error).status, error.context);
}

std::string refusal_text(const PostedBody::Refusal& refusal) {
  return (refusal.line > 0 ? "line " + std::to_string(refusal.line) + ", " : "") + refusal.error;
}

http::Response influxdb_refusal(const PostedBody::Counts& counts) {
  // Telegraf drops a batch after these words, and would repeat it for ever after others.
  std::string text = "partial write: unable to parse ";
  for (const PostedBody::Refusal& refusal : counts.errors) text += refusal_text(refusal) + "; ";
  return influxdb_error(400, text + "dropped=" + std::to_string(counts.refused));
}

// The libraries of InfluxDB 3 compare the texts of `error`.
http::Response influxdb3_refusal(const PostedBody::Counts& counts) {
  nlohmann::json lines = nlohmann::json::array();
  for (const auto& [line, error] : counts.errors)
    lines.push_back({{"line_number", line}, {"error_message", error}});
  if (counts.refused_all)
    return as_influxdb(
        400, {{"error", "parsing failed for write_lp endpoint"}, {"data", lines.front()}});
  return as_influxdb(400, {{"error", "partial write of line protocol occurred"}, {"data", lines}});
}

// Drops the body of a batch that the node has already.
http::Response answer_repeat(const ImportReceipt& receipt) {
  const nlohmann::json answer{{"stored", 0},
                              {"repeated", true},
                              {"marked", true},
                              {"refused", receipt.refused},
                              {"errors", nlohmann::json::array()}};
  return {.upload = [text = answer.dump() + "\n"](std::string_view, bool last) {
    return last ? std::optional(http::Response{.body = text}) : std::nullopt;
  }};
}

}  // namespace

struct WriteEndpoints::Upload {
  Sender sender;
  std::string receipt;
  std::optional<QuickAppender> quick = {};
  PostedBody::Options options = {};  // only with `quick`
  std::shared_ptr<PostedBody> body = {};
};

// Asking SQLite whether the policies have changed would cost more than parsing a small request.
Result<series::RetentionWatch::Rules> WriteEndpoints::policies(const http::Request& request) {
  if (!context_.tables_version) return retention_.get_policies();
  const std::uint64_t version = context_.tables_version();
  std::unique_lock lock(mutex_);
  // is_quick() has just compared the versions.
  if (policies_ != nullptr && (request.quick || policies_version_ == version)) return policies_;
  lock.unlock();
  DUNLIN_ASSIGN(const auto fresh, retention_.get_policies());
  lock.lock();
  policies_version_ = version;
  return policies_ = fresh;
}

// Returns the value of the tag `_db` for a request; "" if the request names no database.
Result<std::string> WriteEndpoints::database_of(const http::Request& request) {
  const std::string given =
      request.parameter(request.path == "/api/v2/write" ? "bucket" : "db").value_or("");
  if (given.empty()) return given;
  const std::string policy = request.parameter("rp").value_or("");
  std::string name = database_name(given, policy);
  // An import has got its tag from begin_import().
  if (context_.config().database.role == Role::gateway && !request.parameter("import")) {
    DUNLIN_ASSIGN(const auto known, policies(request));
    name = known->tag_of(given, policy);
  }
  if (formats::check_field_name(name).ok()) return name;
  return {Errc::invalid_argument, "the name of a database has up to 128 printable bytes"};
}

http::Response WriteEndpoints::begin_import(const http::Request& request) {
  const std::string database = request.parameter("db").value_or("");
  const std::string policy = request.parameter("policy").value_or("");
  if (!formats::check_field_name(database).ok() ||
      (!policy.empty() && !formats::check_field_name(policy).ok()))
    return http::problem({Errc::invalid_argument, "db and policy have up to 128 printable bytes"});
  const Result<std::string> tag = retention_.begin_import(
      database, policy, request.parameter("force") == "true", request.token);
  if (!tag.ok()) return http::problem(tag.error());
  const Result<std::string> other = retention_.imported_policy(*tag, policy);
  if (!other.ok()) return http::problem(other.error());
  nlohmann::json answer{{"db", *tag}};
  if (!policy.empty() && !other->empty())
    answer["warning"] = "Another client has begun to import the retention policy " +
                        foreign_text(*other) + " as " + *tag + ". Its points merge with these.";
  return {.body = as_influxdb(200, answer).body};
}

WriteEndpoints::WriteEndpoints(feature::Context& context, RecentWriters& refused)
    : context_(context), refused_writers_(refused) {
  context.on_status(std::bind_front(&WriteEndpoints::add_problem, this));
  context.on_metrics([this](telemetry::MetricsPage& page) {
    const std::lock_guard lock(mutex_);
    page.counter("dunlin_http_lines_refused_total", "Lines of line protocol that were refused.")
        .add(refused_);
  });
}

bool WriteEndpoints::is_upload(const http::Request& request) {
  return request.method == "POST" &&
         (request.path == "/write" || request.path == "/api/v2/write" ||
          request.path == "/api/v3/write_lp" || request.path == "/v1/readings");
}

bool WriteEndpoints::is_quick(const http::Request& request) {
  if (!is_upload(request) || request.query.contains("import") ||
      request.headers.contains("content-encoding") || request.headers.contains("dunlin-flush") ||
      number_from<std::size_t>(request.header("content-length")).value_or(SIZE_MAX) >
          kQuickBytesMax)
    return false;
  const bool names_database = request.query.contains("db") || request.query.contains("bucket");
  if (context_.config().database.role != Role::gateway || !names_database) return true;
  if (!context_.tables_version) return false;
  const std::uint64_t version = context_.tables_version();
  const std::lock_guard lock(mutex_);
  return policies_ != nullptr && policies_version_ == version;
}

std::vector<feature::Route> WriteEndpoints::routes() {
  using enum feature::Permission;
  const auto ping = [](const http::Request& request) {
    return request.parameter("verbose") == "true" ? as_influxdb(200, {{"version", "1.8.10"}})
                                                  : as_influxdb(204);
  };
  const auto health = [this](const http::Request&) {
    const bool ready = context_.node().disk_state().writable;
    return as_influxdb(ready ? 200 : 503,
                       {{"name", "dunlin"},
                        {"message", ready ? "ready for queries and writes" : "the disk is full"},
                        {"status", ready ? "pass" : "fail"},
                        {"checks", nlohmann::json::array()},
                        {"version", "1.8.10"}});
  };
  // The webhooks of other services add parameters of their own to /v1/readings.
  return {{"POST",
           "/v1/readings",
           append,
           std::bind_front(&WriteEndpoints::post, this),
           {feature::kAnyParameter}},
          {"POST",
           "/v1/imports",
           append,
           std::bind_front(&WriteEndpoints::begin_import, this),
           {"db", "policy", "force"}},
          {"POST", "/write", append, std::bind_front(&WriteEndpoints::write, this)},
          {"POST", "/api/v2/write", append, std::bind_front(&WriteEndpoints::write, this)},
          {"POST", "/api/v3/write_lp", append, std::bind_front(&WriteEndpoints::write, this)},
          {"GET", "/ping", anybody, ping},
          {"GET", "/health", anybody, health}};
}

http::Response WriteEndpoints::write(const http::Request& request) {
  const bool version3 = request.path == "/api/v3/write_lp";
  const Sender sender(version3 ? Api::influx3 : Api::influx, request);
  const Result<std::string> database = database_of(request);
  if (!database.ok()) return refuse(sender, database.error());
  if (database->empty()) {
    const std::string name = request.path == "/api/v2/write" ? "bucket" : "database";
    return refuse(sender, {Errc::invalid_argument, name + " is required"});
  }
  std::string precision = request.parameter("precision").value_or("");
  if (precision.empty()) precision = version3 ? "auto" : "ns";
  // The parameter no_sync needs nothing, because it only permits an earlier answer.
  const std::string partial =
      version3 ? request.parameter("accept_partial").value_or("true") : "true";
  if (partial != "true" && partial != "false")
    return refuse(sender, {Errc::invalid_argument, "accept_partial is true or false"});
  return receive(
      sender, request,
      {.database = *database, .precision = precision, .all_or_none = partial == "false"});
}

http::Response WriteEndpoints::post(const http::Request& request) {
  const Sender sender(Api::own, request);
  const Result<std::string> database = database_of(request);
  if (!database.ok()) return refuse(sender, database.error());
  const bool lines = lower(request.header("content-type")).starts_with("text/plain");
  const std::optional<std::int64_t> import =
      number_from<std::int64_t>(request.parameter("import").value_or("0"), 16);
  if (!import || *import < 0)
    return refuse(sender, {Errc::invalid_argument, "import has up to 15 hex digits"});
  // Without a receipt the batch is only stored again, so errors need not stop the import.
  std::string receipt;
  if (const std::string batch = request.header("idempotency-key"); *import != 0 && !batch.empty()) {
    if (const auto key = receipt_key(context_.log_path(), request.token, batch); key.ok())
      receipt = *key;
  }
  if (!receipt.empty() && request.header("cache-control") != "no-cache") {
    if (const auto found = find_receipt(context_.log_path(), receipt); found.ok() && *found)
      return answer_repeat(**found);
  }
  return receive(sender, request,
                 {.lines = lines,
                  .json = true,
                  .database = *database,
                  .precision = request.parameter("precision").value_or(""),
                  .skip_known = request.parameter("skip_known") == "true",
                  .json_settings = request.query,
                  .import = *import},
                 receipt);
}

http::Response WriteEndpoints::refuse(const Sender& sender, const Error& error, int status) {
  const http::Response response =
      status == 0 ? http::problem(error) : http::plain_problem(status, error.context);
  // A fault of the node, such as a full disk, has a problem of its own.
  if (response.status < 500 && !sender.on_socket)
    refused_writers_.add(sender.client, {kBadRequest, error.context}, utc_now());
  return sender.api == Api::own ? response : influxdb_error(response.status, error.context);
}

http::Response WriteEndpoints::receive(const Sender& sender, const http::Request& request,
                                       PostedBody::Options options, const std::string& receipt) {
  const auto fail = [&](int status, const std::string& text) {
    return refuse(sender, {Errc::invalid_argument, text}, status);
  };
  if (!context_.appender) return fail(503, "this node takes no readings");
  const std::string encoding = lower(request.header("content-encoding"));
  options.token = request.token;
  options.may_read = request.may_read;
  options.flushes = sender.flushes;
  options.gzip = encoding == "gzip";
  if (!options.gzip && !encoding.empty() && encoding != "identity")
    return fail(415, "send the body uncompressed, or with Content-Encoding: gzip");
  const auto upload = std::make_shared<Upload>(Upload{sender, receipt});
  if (request.quick) upload->options = options;
  feature::Appender& log = *context_.appender;
  const auto body =
      PostedBody::open(request.quick ? upload->quick.emplace(log) : log, std::move(options));
  if (!body.ok()) return fail(400, body.error().context);
  upload->body = *body;
  return {.upload = [this, upload](std::string_view piece, bool last) {
    return take_piece(*upload, piece, last);
  }};
}

std::optional<http::Response> WriteEndpoints::take_piece(Upload& upload, std::string_view piece,
                                                         bool last) {
  std::optional<QuickAppender>& quick = upload.quick;
  if (quick && quick->gave_up()) {
    quick->resume();
    upload.body = PostedBody::open(*quick, upload.options).value();
  }
  const Result<void> fed = upload.body->feed(piece, last);
  if ((fed.ok() && !last) || (quick && quick->gave_up())) return std::nullopt;
  return finish(upload.sender, *upload.body, fed, upload.receipt);
}

http::Response WriteEndpoints::finish(const Sender& sender, const PostedBody& body,
                                      const Result<void>& fed, const std::string& receipt) {
  if (!fed.ok()) return refuse(sender, fed.error());
  const PostedBody::Counts& counts = body.counts();
  // A sensor that posts JSON looks only at the status of the answer.
  if (counts.hit_input && body.is_json() && counts.stored == 0 && !counts.errors.empty())
    return refuse(sender,
                  {Errc::invalid_argument, counts.errors.front().error, ingest::kSensorOfInput});
  if (!sender.on_socket) refused_writers_.note_success(sender.client);
  const Api api = sender.api;
  http::Response response;
  if (api == Api::own) {
    nlohmann::json answer{{"stored", counts.stored}};
    if (counts.uncertain > 0) answer["uncertain"] = counts.uncertain;
    if (counts.includes_known) answer["includes_known"] = true;
    if (body.is_import()) answer["marked"] = true;
    if (!body.is_json() || counts.refused > 0) {
      answer["refused"] = counts.refused;
      answer["errors"] = nlohmann::json::array();
    }
    for (const auto& [line, error] : counts.errors)
      answer["errors"].push_back({{"line", line}, {"error", error}});
    response.body = answer.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
    response.headers.push_back({"Dunlin-Journal", std::to_string(context_.appender->journal_id())});
  } else if (counts.refused == 0) {
    response = as_influxdb(204);
  } else {
    response = api == Api::influx3 ? influxdb3_refusal(counts) : influxdb_refusal(counts);
  }
  note_faults(sender, counts);
  if (!sender.flushes && receipt.empty()) return response;
  const bool complete = counts.uncertain == 0 && !counts.times.empty();
  return answer_after_flush(api, std::move(response),
                            {complete ? receipt : "", counts.times, counts.refused});
}

// Keeps refused lines and wrong clocks for the status.
void WriteEndpoints::note_faults(const Sender& sender, const PostedBody::Counts& counts) {
  const std::lock_guard lock(mutex_);
  if ((sender.api != Api::own || counts.hit_input) && counts.refused > 0) {
    refused_ += counts.refused;
    last_refusal_ =
        "A client from " + sender.client.text() +
        " has sent lines that cannot be stored: " + refusal_text(counts.errors.front()) +
        (counts.refused_all ? ". With accept_partial=false, it has lost the other lines too." : "");
    refused_all_ = counts.refused_all;
    refusals_.add(steady_now().time_since_epoch());
  }
  if (!utc_probably_behind() && seems_misdated(counts.times, utc_now())) {
    misdating_writer_ = sender.client.text();
    misdated_at_ = steady_now();
  }
}

// The callback may outlive this object, so it has copies of all that it needs.
http::Response WriteEndpoints::answer_after_flush(Api api, http::Response response,
                                                  ImportReceipt receipt) {
  const RequestBudget::Scope of_the_node(nullptr);
  const auto deferred = std::make_shared<http::Deferred>();
  const bool saves = !receipt.key.empty();
  context_.appender->after_flush(
      [api, deferred, response = std::move(response), receipt = std::move(receipt),
       path = saves ? context_.log_path() : ""](const Result<void>& flushed) mutable {
        if (flushed.ok() && !receipt.key.empty()) (void)save_receipt(path, receipt);
        deferred->answer(flushed.ok()      ? std::move(response)
                         : api == Api::own ? http::problem(flushed.error())
                                           : influxdb_error(flushed.error()));
      },
      saves);
  return {.deferred = deferred};
}

// Warns before writes fail for lack of room. Also, many clients drop refused lines without a word.
void WriteEndpoints::add_problem(feature::Status& status) {
  constexpr std::uint64_t kMarginBytes = 128 << 20;
  const LogDatabaseOptions& options = context_.config().database;
  const node::DiskState disk = context_.node().disk_state();
  if (options.role == Role::gateway && disk.disk_free > 0 &&
      disk.disk_free < options.disk_free_min + std::min(options.disk_free_min, kMarginBytes)) {
    status.problems.push_back(make_problem(
        "disk_low", "The disk has " + std::to_string(disk.disk_free >> 20) +
                        " MiB free, and Dunlin keeps " +
                        std::to_string(options.disk_free_min >> 20) + " MiB of it free."));
  }
  const std::lock_guard lock(mutex_);
  if (!misdating_writer_.empty() && steady_now() - misdated_at_ < std::chrono::hours(1)) {
    status.problems.push_back(make_notice(
        "times_uncertain",
        "A client from " + misdating_writer_ + " dates its readings ahead, so they count late.",
        {.advice = "Unless they are forecasts, check the client's clock and time zone."}));
  }
  const Duration now = steady_now().time_since_epoch();
  if (!refusals_.is_recent(now)) return;
  status.problems.push_back(
      notice_unless(refusals_.goes_on(now),
                    make_problem("lines_refused", last_refusal_,
                                 {.advice = refused_all_ ? "Check what the client sends." : ""})));
}

}  // namespace dunlin::api
