#pragma once

#include "common/query/query.h"

// Lets a shared view with a column `time` stand in for a stream (docs/reference/sql.md, "Computed
// values"). All functions have the errors of Reader::query().
namespace dunlin::query {

struct View {
  std::string name;
  std::string sql = {};                  // what follows AS
  std::vector<std::string> fields = {};  // the columns of numbers
  std::vector<std::string> tags = {};    // the columns of texts, without `device` and `node`
  bool has_device = false, has_node = false;
  std::string zone = {};  // in which its times begin local buckets, or ""
};

// Returns nothing if the name belongs to a stream or to no view. Returns `invalid_argument` for a
// view without a column `time`.
Result<std::optional<View>> find_view(Reader& reader, const std::string& name);
// Returns the zone in which the days of a view or a computed value begin, or "".
Result<std::string> own_zone(Reader& reader, const std::string& name);
// Answers GET /v1/views. A view that does not compile has no fields.
Result<Table> list_views(Reader& reader);
Result<std::optional<Reader::Span>> span_of_view(Reader& reader, const View& view);

struct ViewRow {
  UtcMicros time = 0;
  std::string node = {}, device = {};  // "" if the view does not name them
  Tags tags = {};                      // has `device` if that column names no known device
  std::vector<Value> fields = {};      // numbers or NULL, in the order of View::fields
};
// Passes the selected rows to `take` until it returns false. With `sorted`, the oldest come first.
Result<void> read_view(Reader& reader, const View& view, const Selector& selector, bool sorted,
                       const std::function<bool(const ViewRow&)>& take);

// Answers like Reader::series(), sorted by time. Refuses fills, and the aggregates that follow a
// series through time, such as `increase`. It also refuses `auto`, unless a person has given the
// field a kind.
Result<Table> series_of_view(Reader& reader, const View& view, const SeriesRequest& request);

}  // namespace dunlin::query
