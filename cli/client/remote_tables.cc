// Implements open_tables() of client.h.
#include "cli/client/client.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

struct ToParameter {
  json operator()(std::monostate) const { return nullptr; }
  json operator()(const Bytes& value) const { return {{"blob", to_hex(value)}}; }
  json operator()(const auto& value) const { return value; }
};

json statement_body(const std::string& sql, const SqlValues& values) {
  json body{{"sql", sql}, {"params", json::array()}};
  for (const SqlValue& value : values) body["params"].push_back(std::visit(ToParameter{}, value));
  return body;
}

class RemoteTables final : public SharedTables {
 public:
  explicit RemoteTables(std::shared_ptr<NodeClient> node)
      : SharedTables(""), node_(std::move(node)) {}

  Result<SqlResult> query(const std::string& sql, const SqlValues& values) override {
    DUNLIN_ASSIGN(const json answer, node_->ask("/v1/sql", statement_body(sql, values)));
    return rows_from(answer);
  }

  Result<Written> write(const std::string& sql, const SqlValues& values) override {
    DUNLIN_ASSIGN(const auto answer, node_->send("/v1/sql", statement_body(sql, values).dump()));
    const json written = json::parse(answer.body);
    return Written{written.at("changed"), written.at("entry"),
                   std::strtoull(answer.epoch.c_str(), nullptr, 10),
                   std::strtoull(answer.track.c_str(), nullptr, 10),
                   written.contains("columns") ? rows_from(written) : SqlResult()};
  }

  Result<SqlResult> dry_run(const std::string& sql, const SqlValues& values) override {
    json body = statement_body(sql, values);
    body["dry_run"] = true;
    DUNLIN_ASSIGN(const json answer, node_->ask("/v1/sql", body));
    return rows_from(answer);
  }

  Result<std::size_t> gateways_holding(const Written& written) override {
    DUNLIN_ASSIGN(const json answer,
                  node_->ask("/v1/holders?epoch=" + std::to_string(written.epoch) +
                             "&track=" + std::to_string(written.track) +
                             "&entry=" + std::to_string(written.entry)));
    return answer.at("gateways").get<std::size_t>();
  }

  Result<void> on_event(OnEvent) override {
    return {Errc::unsupported, "a node sends its events only to programs that may open its files"};
  }

 private:
  const std::shared_ptr<NodeClient> node_;
};

}  // namespace

SqlValue value_from(const json& value) {
  if (value.is_null()) return {};
  if (value.is_number_integer()) return value.get<std::int64_t>();
  if (value.is_number()) return value.get<double>();
  return value.get<std::string>();
}

SqlResult rows_from(const json& answer) {
  SqlResult result{
      answer.at("columns").get<std::vector<std::string>>(), {}, answer.at("truncated")};
  for (const json& row : answer.at("rows")) {
    SqlValues& values = result.rows.emplace_back();
    for (std::size_t i = 0; i < result.columns.size(); ++i) values.push_back(value_from(row.at(i)));
  }
  return result;
}

Result<std::unique_ptr<SharedTables>> open_tables(const Target& target) {
  if (target.has_files()) return SharedTables::connect(target.data_dir);
  DUNLIN_ASSIGN(auto node, NodeClient::open(target));
  return std::unique_ptr<SharedTables>(std::make_unique<RemoteTables>(std::move(node)));
}

}  // namespace dunlin::cli
