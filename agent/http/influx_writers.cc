#include "agent/http/influx_writers.h"

#include <nlohmann/json.hpp>
#include <set>

#include "common/api/write/influx_buckets.h"
#include "common/base/text/text.h"
#include "common/core/log/points.h"
#include "common/series/cursor.h"

namespace dunlin::agent {

namespace {

using nlohmann::json;
using List = api::InfluxDatabases::List;

// Reads words and names from the start of a text. A function that fails consumes nothing.
class WordReader {
 public:
  explicit WordReader(std::string_view text) : rest_(text) { skip(0); }

  bool at_end() const { return rest_.empty(); }
  bool take_semicolon() { return rest_.starts_with(';') && skip(1); }
  // Takes these keywords, which the text may have in any case.
  bool take(std::initializer_list<std::string_view> keywords) {
    WordReader ahead = *this;
    for (const std::string_view keyword : keywords) {
      if (lower(std::string(ahead.word())) != keyword) return false;
      ahead.skip(keyword.size());
    }
    *this = ahead;
    return true;
  }
  // Takes a word that begins with no digit, or a text in double quotes.
  std::optional<std::string> take_name() {
    if (rest_.starts_with('"')) return take_quoted();
    const std::string name(word());
    if (name.empty() || (name[0] >= '0' && name[0] <= '9')) return std::nullopt;
    skip(name.size());
    return name;
  }

 private:
  std::string_view word() const {
    const auto end = std::ranges::find_if(
        rest_, [](unsigned char c) { return std::isalnum(c) == 0 && c != '_' && c < 0x80; });
    return {rest_.begin(), end};
  }
  std::optional<std::string> take_quoted() {
    std::string name;
    for (std::size_t i = 1; i < rest_.size() && rest_[i] != '\n'; ++i) {
      if (rest_[i] == '"' && skip(i + 1)) return name;
      if (rest_[i] == '\\' && (++i == rest_.size() || (rest_[i] != '"' && rest_[i] != '\\'))) break;
      name += rest_[i];
    }
    return std::nullopt;
  }
  // Skips `bytes` and the blanks after them. Returns true.
  bool skip(std::size_t bytes) {
    rest_.remove_prefix(std::min(rest_.find_first_not_of(" \t\r\n", bytes), rest_.size()));
    return true;
  }

  std::string_view rest_;
};

struct WriterStatement {
  enum class Kind { create_database, show_databases, show_policies };
  Kind kind;
  std::string database;  // the one that the statement names, or else that of the request
};

// Returns nothing if the text has any other statement.
std::optional<std::vector<WriterStatement>> read_statements(std::string_view text,
                                                            const std::string& usual_database) {
  using enum WriterStatement::Kind;
  std::vector<WriterStatement> all;
  for (WordReader words(text); !words.at_end();) {
    if (words.take_semicolon()) continue;
    WriterStatement::Kind kind = show_databases;
    std::optional<std::string> database = usual_database;
    if (words.take({"create", "database"})) {
      kind = create_database;
      database = words.take_name();
    } else if (words.take({"show", "retention", "policies"})) {
      kind = show_policies;
      if (words.take({"on"})) database = words.take_name();
    } else if (!words.take({"show", "databases"})) {
      return std::nullopt;
    }
    if (!database || !(words.at_end() || words.take_semicolon())) return std::nullopt;
    all.push_back({kind, *database});
  }
  return all;
}

// Calls `take` with the stream, the database and the tags of each series of points.
using TakeSeries =
    std::function<void(const series::Catalog::Stream&, const std::string&, const Tags&)>;
Result<void> for_each_series(series::Snapshot& snapshot, const TakeSeries& take) {
  for (const auto& entry : snapshot.catalog->streams()) {
    const series::Catalog::Stream& stream = entry.second;
    if (entry.first.starts_with('@') ||
        std::ranges::count(stream.columns, kDatabaseTag, &series::Catalog::Column::name) == 0)
      continue;
    series::Selector all;
    // The function selects no series, so the cursor decodes no values.
    all.label = [&](const series::SeriesName& series) -> Result<std::optional<std::string>> {
      DUNLIN_ASSIGN(const Tags tags, tags_from_json(series.tags));
      for (const auto& [key, value] : tags) {
        if (key == kDatabaseTag) take(stream, value.substr(0, value.find('/')), tags);
      }
      return {std::nullopt};
    };
    series::SeriesCursor cursor(snapshot, all, {&stream, {}},
                                {.order = series::SeriesCursor::Order::any});
    DUNLIN_TRY(cursor.read_all());
  }
  return {};
}

// Implements InfluxDatabases::list. The fields of a stream count in all databases that have it.
Result<std::vector<std::string>> list_stored(query::Reader& reader,
                                             const std::vector<std::string>& created, List list,
                                             const std::string& database) {
  std::set<std::string> found;
  std::set<const series::Catalog::Stream*> streams;
  const auto take = [&](const series::Catalog::Stream& stream, const std::string& name,
                        const Tags& tags) {
    if (list == List::names) found.insert(name);
    if (name != database) return;
    for (const auto& [key, value] : tags) {
      if (list == List::tag_keys && key != kDatabaseTag) found.insert(key);
    }
    if (list != List::field_keys || !streams.insert(&stream).second) return;
    for (const series::Catalog::Column& column : stream.columns) {
      if (column.is_field && column.name != kNanosField)
        found.emplace(written_field_name(column.name));
    }
  };
  DUNLIN_TRY(reader.scan(std::chrono::seconds(30), [&](series::Snapshot& snapshot) {
    return for_each_series(snapshot, take);
  }));
  if (list == List::names) {
    found.insert(created.begin(), created.end());
    // Every name works, and clients check that theirs is in the list.
    if (!database.empty()) found.insert(database);
    if (found.empty()) found.insert("dunlin");
  }
  return std::vector(found.begin(), found.end());
}

// Returns the members of the statement's result, as InfluxDB has them.
Result<json> run_statement(const WriterStatement& statement,
                           const api::InfluxDatabases& databases) {
  json table;
  switch (statement.kind) {
    case WriterStatement::Kind::create_database:
      DUNLIN_TRY(databases.created.add(databases.client, statement.database));
      return json::object();
    case WriterStatement::Kind::show_databases: {
      DUNLIN_ASSIGN(const auto names, databases.list(List::names, statement.database));
      table = {{"name", "databases"}, {"columns", {"name"}}};
      for (const std::string& name : names) table["values"].push_back(json::array({name}));
      break;
    }
    case WriterStatement::Kind::show_policies:
      if (statement.database.empty())
        return Error{Errc::invalid_argument, "database name required"};
      // Only a gateway has rules of retention.
      table["columns"] = {"name", "duration", "shardGroupDuration", "replicaN", "default"};
      table["values"].push_back(json::array({"autogen", "0s", "168h0m0s", 1, true}));
  }
  return json{{"series", json::array({table})}};
}

// As in InfluxDB, the statements after an error do not run.
json run_statements(const std::vector<WriterStatement>& statements,
                    const api::InfluxDatabases& databases) {
  json results = json::array();
  bool failed = false;
  for (const WriterStatement& statement : statements) {
    const Result<json> done = failed ? Result<json>(Error{Errc::invalid_argument, "not executed"})
                                     : run_statement(statement, databases);
    failed = !done.ok();
    json result = failed ? json{{"error", done.error().context}} : *done;
    result["statement_id"] = results.size();
    results.push_back(std::move(result));
  }
  return {{"results", results}};
}

std::string body_text(const json& body) {
  return body.dump(-1, ' ', false, json::error_handler_t::replace) + "\n";
}

http::Response refuse_query(const std::string& why) {
  http::Response response = api::influx_head(400);
  response.body = body_text({{"error", why}});
  return response;
}

// Returns a parameter of a form, or else of the URL; "" if it is absent.
std::string query_parameter(const http::Request& request, const std::string& name) {
  // The guard checks a GET before its body has arrived, so such a body must not count.
  if (request.method != "POST") return request.parameter(name).value_or("");
  const std::vector<std::string> values = api::parameter_values(request, name);
  return values.empty() ? "" : values.back();
}

http::Response answer_query(api::Queries& queries, const api::OpenDatabases& open,
                            const WayToGateway& way, const http::Request& request) {
  constexpr std::size_t kStatementsMax = 16;
  const auto statements =
      read_statements(query_parameter(request, "q"), query_parameter(request, "db"));
  if (!statements || statements->size() > kStatementsMax)
    return refuse_query("an agent has SQL but no InfluxQL; you find that " + way());
  if (statements->empty()) return refuse_query("missing required parameter \"q\"");
  const auto work = [open, request, all = *statements](query::Reader& reader, http::Deferred& out,
                                                       const std::stop_token&) {
    const Result<api::InfluxDatabases> databases = open(request, reader);
    if (!databases.ok()) return out.fail(http::problem(databases.error()));
    const std::string body = body_text(run_statements(all, *databases));
    out.begin(api::influx_head(200));
    out.end(body);
  };
  return queries.submit(api::QueryPool::Kind::chart, work);
}

}  // namespace

void answer_influx_writers(feature::Context& context, api::HttpApi& api, const WayToGateway& way) {
  api::CreatedDatabases& created = context.keep(std::make_unique<api::CreatedDatabases>());
  const api::OpenDatabases open = [&created, &api](const http::Request& request,
                                                   query::Reader& reader) {
    const std::string client = api::database_creator(api.guard(), request);
    const auto list = [&created, &reader, client](List wanted, const std::string& database) {
      return list_stored(reader, created.names(client), wanted, database);
    };
    return api::InfluxDatabases{list, std::make_shared<const series::RetentionRules>(), created,
                                client};
  };
  api::add_influx_buckets(context, api.queries(), open);
  for (const char* const method : {"GET", "POST"})
    context.route(method, "/query", feature::Permission::read,
                  std::bind_front(answer_query, std::ref(api.queries()), open, way));
}

}  // namespace dunlin::agent
