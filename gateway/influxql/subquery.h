#pragma once

#include "gateway/influxql/reducers.h"

namespace dunlin::influxql {

struct Selection;

// What a SELECT inherits from the statement that reads its rows.
struct Scope {
  std::string name = {};  // the measurement; rows of different names never meet
  TimeRange range = {};
  // The outermost range with its Plan::extra_buckets. As in InfluxDB, no subquery reads more.
  std::optional<TimeRange> bounds = {};
  // The tags of a label. Those of outer statements come first, so that the series which an outer
  // statement joins follow each other.
  std::vector<std::string> keys = {};
  bool reversed = false;       // the labels come in falling order
  Selection* outer = nullptr;  // null for the outermost statement

  void add_key(const std::string& key);
  Tags tags_of(std::string_view label) const;
  std::string label_of(const SeriesTags& tags) const;
};

// The result of a SELECT for one measurement, series by series.
class ResultCursor {
 public:
  // Takes a row, which is valid only during the call. Returns false to skip the rest of the series.
  using Take = std::function<Result<bool>(std::int64_t time, std::span<const Datum> values)>;

  // `plan` and `session` must outlive the cursor.
  static Result<std::unique_ptr<ResultCursor>> open(const Plan& plan, Scope outer,
                                                    Session& session);
  virtual ~ResultCursor() = default;

  virtual const Scope& scope() const = 0;        // with the statement's own range and tags
  virtual const std::string* label() const = 0;  // of the current series; null at the end
  // Passes on the rows of the current series, which may have none, and moves to the next series.
  virtual Result<void> read_series(const Take& take) = 0;
};

// A reading or a row of a subquery that fulfils the condition.
struct InputRow {
  std::int64_t time;
  const Datum *fields, *tags;  // by slot
  std::uint32_t series;
};

// Joins the series of a statement's subqueries into its groups, and applies its condition.
class SubqueryScan {
 public:
  enum class Order { any, oldest_first, newest_first };
  // Takes rows, which are valid only during the call. Returns false to skip the rest of the group.
  using Take = std::function<Result<bool>(std::span<const InputRow> rows)>;

  SubqueryScan(const Plan& plan, Session& session) : plan_(plan), session_(session) {}
  // Starts the subqueries. `inputs` has an index of Plan::inputs for each field of a row.
  Result<void> open(Scope scope, std::span<const std::size_t> inputs);

  // Returns the label of the next group, or null at the end. Read each group before the next call.
  const std::string* next_group();
  bool arrives_in(Order order) const;  // returns whether read_group() need not sort
  // Holds only a few rows at a time, unless it must sort them. Then it may return `too_large`.
  Result<void> read_group(Order order, const Take& take);

 private:
  struct Inner {
    const Plan* plan;
    std::unique_ptr<ResultCursor> cursor;
    std::optional<Expr> condition;  // this and `fields` are bound to the subquery's rows
    std::vector<Expr> fields = {};

    void bind(Expr& expr) const;
  };

  Result<void> read_series(Inner& inner, bool sorts, const Take& take);
  void hold(const Inner& inner, std::int64_t time, const Row& row);
  Result<void> flush(const Take& take);

  const Plan& plan_;
  Session& session_;
  std::vector<Inner> inners_;
  std::size_t keys_ = 0;     // how many tags a label has
  std::vector<Type> types_;  // of the fields
  std::string label_;
  bool wants_more_ = true;

  std::vector<std::pair<std::int64_t, std::size_t>> held_;  // times, and offsets in `values_`
  std::vector<Datum> values_;
  SampleStore texts_;
};

}  // namespace dunlin::influxql
