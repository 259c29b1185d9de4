#include "cli/client/client.h"

#include <fcntl.h>
#include <httplib.h>

#include <filesystem>

#include "cli/authority/fleet_folder.h"
#include "common/base/files.h"
#include "common/http/json_text.h"
#include "common/http/message.h"
#include "common/security/bundle.h"
#include "common/security/private_file.h"

namespace dunlin::cli {

namespace {

constexpr auto kBusyTimeout = std::chrono::seconds(30);
constexpr std::size_t kFollowedLineBytesMax = 1 << 20;
constexpr auto kReopensWithin = std::chrono::seconds(3);

// Opens a node's socket as a path. A node removes its socket for a moment when it applies a new
// configuration. That changes the socket's folder, so we wait only if the change is recent.
FileDescriptor await_socket(const std::filesystem::path& path) {
  std::error_code failed;
  const std::filesystem::path linked = std::filesystem::read_symlink(path, failed);
  const std::filesystem::path folder = (failed ? path : linked).parent_path();
  const auto deadline = std::chrono::steady_clock::now() + kBusyTimeout;
  while (true) {
    FileDescriptor socket(::open(path.c_str(), O_PATH | O_CLOEXEC));
    const auto changed = std::filesystem::last_write_time(folder, failed);
    if (socket.get() >= 0 || failed || std::chrono::steady_clock::now() > deadline ||
        std::chrono::abs(std::chrono::file_clock::now() - changed) > kReopensWithin)
      return socket;
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
}

Error not_running(const Target& target) {
  if (!target.url.empty())
    return {Errc::not_connected,
            target.url +
                " does not answer; start the gateway, or name another node with --url or --config"};
  return {Errc::not_connected,
          target.describe() +
              " is not running; start it, or run `dunlin doctor` to learn why it does not start"};
}

Error unanswered(const Target& target, httplib::Error why) {
  if (why == httplib::Error::Connection || why == httplib::Error::ConnectionTimeout)
    return not_running(target);
  if (why == httplib::Error::SSLServerVerification)
    return {Errc::untrusted, target.url +
                                 " has no certificate of this fleet for that host name, is "
                                 "revoked, or is no gateway; use a name "
                                 "that `dunlin device add --host` gave to the gateway"};
  if (why == httplib::Error::SSLConnection)
    return {Errc::untrusted,
            "TLS with " + target.url +
                " failed; use the port of the gateway's [https] and credentials of its fleet"};
  return {Errc::closed, target.describe() +
                            " ended the connection, so a change may or may not have happened; look "
                            "at the node's log"};
}

Error refusal_in(const Target& target, int status, const std::string& body) {
  return http::error_in(status, body)
      .value_or(
          Error{Errc::malformed, target.describe() + " answers HTTP " + std::to_string(status) +
                                     " and does not seem to be a Dunlin node; check the address"});
}

Result<security::Certificate> authority_in(const std::string& path, bool folder) {
  DUNLIN_ASSIGN(const std::string text,
                security::read_private_file(folder ? path + "/authority.crt" : path));
  if (folder) return security::Certificate::from_pem(text);
  DUNLIN_ASSIGN(const security::Bundle bundle, security::read_bundle(text));
  return bundle.membership.authority;
}

// Returns the revoked members if `credentials` is the fleet's folder. A bundle knows of none.
Result<std::set<NodeId>> revoked_in(const std::string& credentials) {
  std::set<NodeId> revoked;
  if (::access((credentials + "/log.db").c_str(), W_OK) != 0) return revoked;
  DUNLIN_ASSIGN(Fleet fleet, Fleet::open(credentials));
  DUNLIN_ASSIGN(const auto revocations, fleet.revocations());
  for (const auto& [node, revoke] : revocations) revoked.insert(node);
  return revoked;
}

}  // namespace

NodeClient::NodeClient(Target target) : target_(std::move(target)) {}
NodeClient::~NodeClient() = default;

Result<std::shared_ptr<NodeClient>> NodeClient::open(const Target& target) {
  std::shared_ptr<NodeClient> client(new NodeClient(target));
  if (target.url.empty()) DUNLIN_TRY(client->open_socket());
  if (target.url.starts_with("https://")) DUNLIN_TRY(client->open_https());
  if (!client->http_) client->http_ = std::make_unique<httplib::Client>(target.url);
  client->http_->set_connection_timeout(10);
  client->http_->set_read_timeout(60);
  client->http_->set_tcp_nodelay(!target.url.empty());
  return client;
}

Result<void> NodeClient::open_socket() {
  const std::string path = target_.socket();
  if (::access(path.c_str(), W_OK) != 0 && errno == EACCES)
    return {Errc::untrusted, "you may not use " + path +
                                 "; run the command with sudo, or join the group with `sudo "
                                 "adduser $USER dunlin` and log in again"};
  socket_file_ = await_socket(path);
  if (socket_file_.get() < 0) return not_running(target_);
  // Connect through a short path in /proc, because the socket's real path may exceed the 107 bytes
  // that connect() accepts.
  http_ =
      std::make_unique<httplib::Client>("/proc/self/fd/" + std::to_string(socket_file_.get()), 80);
  http_->set_address_family(AF_UNIX);
  return {};
}

Result<void> NodeClient::open_https() {
  DUNLIN_ASSIGN(const std::string path, find_fleet_folder(target_.credentials));
  std::error_code missing;
  const bool folder = std::filesystem::is_directory(path, missing);
  const Result<security::Certificate> authority = authority_in(path, folder);
  if (!authority.ok())
    return {authority.error().code, authority.error().context +
                                        "; HTTPS needs the fleet's --dir or a reader's --bundle, "
                                        "which `dunlin context add` stores"};
  DUNLIN_ASSIGN(std::set<NodeId> revoked, revoked_in(path));
  DUNLIN_ASSIGN(trust_, Trust::make(*authority, std::move(revoked)));
  http_ = std::make_unique<httplib::Client>(target_.url, folder ? path + "/operator.crt" : path,
                                            folder ? path + "/operator.key" : path);
  if (!http_->is_valid() || http_->ssl_context() == nullptr)
    return {Errc::invalid_argument, "cannot read a certificate and its key from " + path};
  trust_->give(*http_);
  return {};
}

Result<NodeClient::Answer> NodeClient::send(const std::string& path,
                                            const std::optional<std::string>& body) {
  const auto deadline = std::chrono::steady_clock::now() + kBusyTimeout;
  const auto request = [&] {
    return body ? http_->Post(path, *body, "application/json") : http_->Get(path);
  };
  while (true) {
    httplib::Result answer = request();
    if (answer.error() == httplib::Error::Connection && target_.url.empty()) {
      // The node may have replaced its socket. Give the new one the number that `http_` uses.
      const FileDescriptor socket = await_socket(target_.socket());
      if (::dup3(socket.get(), socket_file_.get(), O_CLOEXEC) >= 0) answer = request();
    }
    if (!answer) return unanswered(target_, answer.error());
    if (answer->status / 100 == 2)
      return Answer{answer->body, answer->get_header_value("Dunlin-Epoch"),
                    answer->get_header_value("Dunlin-Track")};
    const Error error = refusal_in(target_, answer->status, answer->body);
    if (error.code != Errc::backpressure || std::chrono::steady_clock::now() > deadline)
      return error;
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

Result<nlohmann::json> NodeClient::ask(const std::string& path, const nlohmann::json& body) {
  DUNLIN_ASSIGN(const Answer answer, body.is_null() ? send(path) : send(path, body.dump()));
  nlohmann::json parsed = nlohmann::json::parse(answer.body, nullptr, false);
  if (!parsed.is_object()) return refusal_in(target_, 200, "");
  return parsed;
}

Result<void> NodeClient::follow(const std::string& path, const Pairs& parameters,
                                const Pairs& headers, const TakeLine& take) {
  int status = 0;
  std::string received;
  Result<bool> wants_more = true;
  const auto on_head = [&](const httplib::Response& head) {
    status = head.status;
    return true;
  };
  const auto on_data = [&](const char* data, std::size_t size) {
    received.append(data, size);
    for (std::size_t end; status == 200 && (end = received.find('\n')) != std::string::npos;) {
      wants_more = take(received.substr(0, end));
      if (!wants_more.ok() || !*wants_more) return false;
      received.erase(0, end + 1);
    }
    return received.size() < kFollowedLineBytesMax;
  };
  const httplib::Result answer =
      http_->Get(path, parameters, {headers.begin(), headers.end()}, on_head, on_data);
  DUNLIN_ASSIGN(const bool cut_off, wants_more);
  if (!cut_off) return {};
  if (status == 0) return unanswered(target_, answer.error());
  if (status != 200) return refusal_in(target_, status, received);
  return {Errc::closed,
          target_.describe() +
              " ended the connection, probably because it stopped; run the command again"};
}

}  // namespace dunlin::cli
