#include "cli/client/client.h"

#include <unistd.h>

#include <filesystem>

#include "cli/client/json_rows.h"
#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/client/local_transport.h"
#include "common/client/remote_node.h"
#include "common/query/output/format_table.h"
#include "common/query/query.h"
#include "common/query/warnings_json.h"
#include "common/security/bundle.h"
#include "common/security/private_file.h"
#include "common/series/warnings/read_set.h"
#include "gateway/server/authority/fleet_folder.h"

namespace dunlin::cli {

namespace {

using client::RemoteNode;
constexpr auto kLocalQueryMax = std::chrono::minutes(1);

Result<security::Certificate> authority_in(const std::string& path, bool folder) {
  if (folder) return server::read_certificate(path + "/authority.crt");
  DUNLIN_ASSIGN(const std::string text, security::read_private_file(path));
  DUNLIN_ASSIGN(const security::Bundle bundle, security::read_bundle(text));
  return bundle.membership.authority;
}

// Returns the revoked members if `credentials` is the fleet's folder. A bundle knows of none.
Result<std::set<NodeId>> revoked_in(const std::string& credentials) {
  std::set<NodeId> revoked;
  if (::access(log_file_in(credentials).c_str(), W_OK) != 0) return revoked;
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(credentials));
  DUNLIN_ASSIGN(const auto revocations, fleet.revocations());
  for (const auto& [node, revoke] : revocations) revoked.insert(node);
  return revoked;
}

Result<RemoteNode> open_remote(const Target& target) {
  if (!target.url.starts_with("https://") || target.pin == "")
    return RemoteNode::open({target.url});
  if (target.pin) return RemoteNode::open({target.url, RemoteNode::PinnedKey{*target.pin}});
  DUNLIN_ASSIGN(const std::string path, find_fleet_folder(target.credentials));
  std::error_code missing;
  const bool folder = std::filesystem::is_directory(path, missing);
  const Result<security::Certificate> authority = authority_in(path, folder);
  if (!authority.ok())
    return {authority.error().code,
            authority.error().context +
                "; HTTPS needs the fleet's --dir or a reader's --bundle, "
                "which `dunlin context add` stores, or else `dunlin login`"};
  DUNLIN_ASSIGN(std::set<NodeId> revoked, revoked_in(path));
  return RemoteNode::open({target.url, RemoteNode::FleetGateway{*authority, std::move(revoked)},
                           folder ? path + "/operator.crt" : path,
                           folder ? path + "/operator.key" : path});
}

Result<client::Transport> network_transport(Target target) {
  // A token needs no certificate of the fleet.
  if (!target.pin && target.credentials.empty() && !environment_variable("DUNLIN_TOKEN").empty()) {
    const Result<std::string> folder = find_fleet_folder("");
    if (folder.ok() && ::access(folder->c_str(), R_OK) != 0) target.pin = "";
  }
  DUNLIN_ASSIGN(const RemoteNode node, open_remote(target));
  std::string token = environment_variable("DUNLIN_TOKEN");
  if (token.empty()) token = target.session;
  std::erase_if(token, [](char c) { return c == '\r' || c == '\n'; });
  return client::Transport([node, token](client::Request request, client::Answer& answer,
                                         const auto& on_body) -> Result<void> {
    if (!token.empty()) request.headers["Authorization"] = "Bearer " + token;
    const Result<void> sent = RemoteNode(node).send(std::move(request), answer, on_body);
    if (sent.ok() || sent.error().reason != client::kNotRunning) return sent;
    return Error{
        Errc::not_connected,
        sent.error().context + "; start the gateway, or name another node with --url or --config",
        client::kNotRunning};
  });
}

}  // namespace

Result<std::string> fingerprint_at(const std::string& url) {
  DUNLIN_ASSIGN(RemoteNode node, RemoteNode::open({url, RemoteNode::PinnedKey{"matches no key"}}));
  client::Answer answer;
  const Result<void> refused = node.send({"GET", "/ping"}, answer, {});
  if (node.fingerprint().empty()) return refused.error();
  return node.fingerprint();
}

Result<nlohmann::json> query_node(const NodeClient& node, const std::string& path,
                                  const std::string& sql, const SqlValues& values,
                                  query::RowSink& sink) {
  nlohmann::json body{{"sql", sql}, {"params", nlohmann::json::array()}};
  bool valid = is_utf8(sql);
  for (const SqlValue& value : values) {
    if (const auto* text = std::get_if<std::string>(&value)) valid = valid && is_utf8(*text);
    body["params"].push_back(tables::exact_json(value));
  }
  if (!valid) return {Errc::invalid_argument, "SQL and texts must be UTF-8"};
  JsonRows rows(sink);
  const Result<void> received = node.receive({.method = "POST",
                                              .target = path,
                                              .body = body.dump(),
                                              .headers = {{"Dunlin-Types", "first"}}},
                                             [&](std::string& text) { return rows.take(text); });
  DUNLIN_TRY(received.ok() || received.error().reason == client::kNoAnswer ? rows.finish()
                                                                           : received);
  return rows.completeness();
}

Result<std::shared_ptr<NodeClient>> open_node(const Target& target) {
  DUNLIN_ASSIGN(client::Transport transport,
                target.url.empty() ? client::local_transport(target.socket(), target.describe())
                                   : network_transport(target));
  return std::make_shared<NodeClient>(std::move(transport), target.describe());
}

Result<std::unique_ptr<SharedTables>> open_tables(const Target& target) {
  const Result<std::shared_ptr<NodeClient>> node = open_node(target);
  if (node.ok()) return client::remote_tables(**node, target.has_files() ? target.data_dir : "");
  // A user who may not use the socket may still read the files.
  if (target.has_files()) return SharedTables::connect(target.data_dir);
  return node.error();
}

bool has_archive(const Target& target) {
  if (std::error_code ignored; !std::filesystem::exists(target.data_dir + "/sinks", ignored))
    return false;
  const auto node = open_node(target);
  const auto answer = node.ok() ? (*node)->send({"GET", "/v1/sinks"}) : node.error();
  const Result<SqlResult> sinks = rows_in(parse_json(answer.ok() ? answer->body : ""));
  const Result<NamedColumn> type = sinks.ok() ? column_of(*sinks, "type") : sinks.error();
  return type.ok() && std::ranges::any_of(sinks->rows, [&](const SqlValues& row) {
           return type->text(row) == "postgresql" || type->text(row) == "clickhouse";
         });
}

Result<RowSource> open_rows(const Target& target) {
  const auto say = [said = std::make_shared<std::set<std::string>>()](const Warning& warning) {
    if (said->insert(warning.text).second) query::print_warning(warning);
  };
  if (target.has_files()) {
    DUNLIN_ASSIGN(query::Reader opened, query::Reader::open(log_file_in(target.data_dir)));
    return RowSource([say, reader = std::make_shared<query::Reader>(std::move(opened))](
                         const std::string& sql, const SqlValues& values, query::RowSink& sink) {
      reader->read_set() = {};
      const Result<void> done = reader->stream_rows(sql, values, sink, kLocalQueryMax);
      std::ranges::for_each(reader->read_set().warnings(), say);
      return done;
    });
  }
  DUNLIN_ASSIGN(const std::shared_ptr<NodeClient> node, open_node(target));
  return RowSource([node, say](const std::string& sql, const SqlValues& values,
                               query::RowSink& sink) -> Result<void> {
    DUNLIN_ASSIGN(nlohmann::json completeness, query_node(*node, "/v1/sql", sql, values, sink));
    std::ranges::for_each(query::warnings_in(completeness), say);
    return {};
  });
}

}  // namespace dunlin::cli
