// A plugin for mosquitto 2 that admits only the members in the fleet's access list, enforces their
// rights, and gives each a share of the memory (SECURITY.md, "The broker's memory").
//
// mosquitto asks no plugin about a client with a certificate, and does not count the bytes that
// wait for a socket. So the plugin watches the connections through callbacks of OpenSSL. All
// functions run on the broker's only thread.
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <tuple>
#include <utility>

#include "gateway/server/broker/access_list.h"

// Version 5 of the interface in mosquitto_broker.h. Debian's package with that header would install
// and start a broker on every machine that builds Dunlin. Further members follow in the events.
extern "C" {
struct mosquitto;
struct mosquitto_opt {
  const char *key, *value;
};
struct mosquitto_evt_acl_check {
  void* future;
  mosquitto* client;
  const char* topic;
  const void *payload, *properties;
  int access;
  std::uint32_t payloadlen;
  std::uint8_t qos;
  bool retain;
};
struct mosquitto_evt_message {
  void* future;
  mosquitto* client;
  const char* topic;
  const void *payload, *properties, *reason_string;
  std::uint32_t payloadlen;
  std::uint8_t qos, reason_code;
  bool retain;
};
const char* mosquitto_client_username(const mosquitto* client);
int mosquitto_client_sub_count(const mosquitto* client);
void mosquitto_log_printf(int level, const char* format, ...);
int mosquitto_broker_publish_copy(const char* client, const char* topic, int size,
                                  const void* payload, int qos, bool retain, void* properties);
int mosquitto_callback_register(void* plugin, int event, int (*callback)(int, void*, void*),
                                const void* event_data, void* user_data);
}

namespace dunlin::server {
namespace {

constexpr int kRead = 1, kWrite = 2, kSubscribe = 4;  // the kinds of access
constexpr int kSuccess = 0, kInvalid = 3, kDenied = 12, kDefer = 17;
constexpr int kOnReload = 1, kOnAccess = 2, kOnMessage = 7, kOnTick = 9;
constexpr int kLogWarning = 4, kLogError = 8;

constexpr std::size_t kMiB = 1 << 20;
constexpr std::size_t kTopicBytesMax = 256;
constexpr std::ptrdiff_t kTopicLevelsMax = 8;
constexpr std::size_t kRetainedOverhead = 2048;  // for the topic's place in mosquitto's tree

struct Share {
  int filters;  // a node that mutes another replaces up to 4096 filters, adding the new ones first
  std::size_t retained_bytes, unsent_bytes;
};

Share share_of(const Rights& rights) {
  if (rights.size == Rights::Size::device) return {1024, kMiB, 4 * kMiB};
  return {10'000, (rights.size == Rights::Size::manager ? 256 : 16) * kMiB, 64 * kMiB};
}

using Clock = std::chrono::steady_clock;

// What a member takes of the broker. It outlives the member's rights and connections.
struct Usage {
  SSL* connection = nullptr;
  bool uses_tls = false;
  bool blocked = false;     // the socket did not take the last write
  std::uint64_t round = 0;  // of the broker's loop, when `unsent_bytes` last grew
  std::size_t unsent_bytes = 0, retained_bytes = 0;
  Clock::time_point report_at{}, report_refusal_at{};
};

struct Retained {
  Usage* owner = nullptr;
  std::size_t bytes = 0;
  bool by_operator = false;
};

using FileStamp = std::tuple<ino_t, off_t, time_t, long>;

struct Broker {
  std::string path;
  std::string bridge_topic;     // set on a further server
  const SSL* bridge = nullptr;  // the connection to the first server
  bool bridge_ended = false;
  FileStamp loaded{}, seen{}, searched{};
  int stale_looks = 0;
  std::vector<std::string> gateway_topics;  // each lacks its last level
  Clock::time_point look_at{};
  AccessList members;
  std::unordered_map<std::string, Usage> usage;
  std::unordered_map<std::string, Retained> retained;  // by topic
  Retained replaced;                                   // by the message that was checked last
  std::uint64_t round = 0;
  int slot = -1;  // where an SSL object points to its Usage
};
Broker& broker = *new Broker;  // OpenSSL may call us while the process ends

FileStamp stamp_of_list() {
  struct stat file{};
  std::ignore = ::stat(broker.path.c_str(), &file);
  return {file.st_ino, file.st_size, file.st_ctim.tv_sec, file.st_ctim.tv_nsec};
}

// Gateways hear this on their topic for history, from a `sender` that no member can be.
void tell_gateways(const char* sender, const std::string& text) {
  for (const std::string& topic : broker.gateway_topics)
    mosquitto_broker_publish_copy(nullptr, (topic + sender).c_str(), static_cast<int>(text.size()),
                                  text.data(), 0, false, nullptr);
}

// ---- connections ----

// mosquitto then reads the end of the stream, and frees the client.
void hang_up(const SSL* connection) {
  if (connection != nullptr) ::shutdown(SSL_get_fd(connection), SHUT_RDWR);
}

std::string node_of(const X509* certificate) {
  char name[256] = "";
  X509_NAME_get_text_by_NID(X509_get_subject_name(certificate), NID_commonName, name, sizeof name);
  return name;
}

// A device connects right after it has joined, so it must not wait for a reload. This only adds
// members, because somebody may still be copying the file.
bool is_member(const std::string& node) {
  if (broker.members.contains(node)) return true;
  const FileStamp stamp = stamp_of_list();
  if (stamp == broker.loaded || std::exchange(broker.searched, stamp) == stamp) return false;
  AccessList listed;
  if (read_access_list(broker.path, listed).empty()) broker.members.merge(listed);
  return broker.members.contains(node);
}

// Sends the reason, a line break, and the certificate as DER; at most every 20 s for each node.
void report_refusal(const X509* certificate, const std::string& reason) {
  Clock::time_point& due = broker.usage[node_of(certificate)].report_refusal_at;
  if (Clock::now() < due) return;
  due = Clock::now() + std::chrono::seconds(20);
  unsigned char* der = nullptr;
  const int size = i2d_X509(certificate, &der);
  if (size > 0) tell_gateways("refused", reason + "\n" + std::string(der, der + size));
  OPENSSL_free(der);
}

int verify_member(int valid, X509_STORE_CTX* chain) {
  // OpenSSL checks the signature before the time, so the fleet has issued an expired certificate.
  const bool expired = valid != 1 && X509_STORE_CTX_get_error(chain) == X509_V_ERR_CERT_HAS_EXPIRED;
  if ((valid != 1 && !expired) || X509_STORE_CTX_get_error_depth(chain) > 0) return valid;
  const X509* const certificate = X509_STORE_CTX_get0_cert(chain);
  const std::string node = node_of(certificate);
  if (!expired && is_member(node)) return 1;
  report_refusal(certificate, expired ? "expired" : "unknown");
  if (expired) return 0;
  mosquitto_log_printf(kLogWarning, "dunlin: %s is revoked, or not yet in %s", node.c_str(),
                       broker.path.c_str());
  X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REVOKED);
  return 0;
}

long on_socket(BIO* socket, int operation, const char*, std::size_t, int, long, int result,
               std::size_t* written) {
  if (operation != (BIO_CB_WRITE | BIO_CB_RETURN)) return result;
  Usage& usage = *reinterpret_cast<Usage*>(BIO_get_callback_arg(socket));
  usage.blocked = result <= 0;
  if (result > 0) usage.unsent_bytes -= std::min(usage.unsent_bytes, *written);
  return result;
}

// Returns whether a certificate has the role of a broker. A gateway's may have the same host name.
bool is_broker(const X509* certificate) {
  if (certificate == nullptr) return false;
  auto* const names = static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr));
  bool found = false;
  for (int n = 0; n < sk_GENERAL_NAME_num(names); ++n) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names, n);
    if (name->type != GEN_URI) continue;
    const ASN1_STRING* const text = name->d.uniformResourceIdentifier;
    const std::string uri(text->data, text->data + text->length);
    found = found || (uri.starts_with("dunlin://") && uri.ends_with("//broker/broker"));
  }
  GENERAL_NAMES_free(names);
  return found;
}

void on_handshake(const SSL* shown, int step, int) {
  SSL* const connection = const_cast<SSL*>(shown);
  if (SSL_is_server(connection) == 0) {  // a bridge to another broker
    if (step != SSL_CB_HANDSHAKE_DONE || broker.bridge_topic.empty()) return;
    broker.bridge = connection;
    // Two machines may share a host name or Docker's address, which then leads to ourselves.
    const X509* const peer = SSL_get0_peer_certificate(connection);
    const X509* const own = SSL_get_certificate(connection);
    if (!is_broker(peer) || (own != nullptr && node_of(peer) == node_of(own))) hang_up(connection);
    return;
  }
  if (step == SSL_CB_HANDSHAKE_START)
    SSL_set_verify(connection, SSL_get_verify_mode(connection), verify_member);
  if (step != SSL_CB_HANDSHAKE_DONE || SSL_get0_peer_certificate(connection) == nullptr) return;
  const std::string node = node_of(SSL_get0_peer_certificate(connection));
  // A resumed TLS session skips verify_member().
  if (!broker.members.contains(node)) return hang_up(connection);
  Usage& usage = broker.usage[node];
  // A member has one connection, even if it never sends its CONNECT.
  if (usage.connection != nullptr && usage.connection != connection) {
    BIO_set_callback_ex(SSL_get_rbio(usage.connection), nullptr);
    hang_up(usage.connection);
  }
  usage.connection = connection;
  usage.uses_tls = true;
  usage.blocked = false;
  SSL_set_ex_data(connection, broker.slot, &usage);
  BIO* const socket = SSL_get_rbio(connection);  // it writes, too
  BIO_set_callback_arg(socket, reinterpret_cast<char*>(&usage));
  BIO_set_callback_ex(socket, on_socket);
}

void on_new_connection(void* connection, void*, CRYPTO_EX_DATA*, int, long, void*) {
  SSL_set_info_callback(static_cast<SSL*>(connection), on_handshake);
}

void on_freed_connection(void* connection, void* data, CRYPTO_EX_DATA*, int, long, void*) {
  Usage* const usage = static_cast<Usage*>(data);
  if (usage != nullptr && usage->connection == connection) usage->connection = nullptr;
  // mosquitto itself does not report a bridge that has ended for lack of answers.
  if (connection == broker.bridge) {
    broker.bridge = nullptr;
    broker.bridge_ended = true;
  }
}

// ---- the access list ----

void clear_retained_of(Usage& usage) {
  if (std::exchange(usage.retained_bytes, 0) == 0) return;
  std::erase_if(broker.retained, [&](const auto& each) {
    if (each.second.owner != &usage) return false;
    mosquitto_broker_publish_copy(nullptr, each.first.c_str(), 0, nullptr, 0, true, nullptr);
    return true;
  });
}

// After an error nobody has rights, because the unread list may have revoked somebody.
bool load_list() {
  broker.loaded = stamp_of_list();
  broker.members.clear();
  const std::string error = read_access_list(broker.path, broker.members);
  if (!error.empty()) {
    broker.members.clear();
    mosquitto_log_printf(kLogError, "Error: dunlin: %s: %s", broker.path.c_str(), error.c_str());
  }
  broker.stale_looks = 0;
  broker.gateway_topics.clear();
  for (const auto& [node, reader] : broker.members) {
    if (reader.size == Rights::Size::device) continue;
    for (const std::string& filter : reader.read) {
      if (filter.ends_with("/history/" + node + "/+"))
        broker.gateway_topics.push_back(filter.substr(0, filter.size() - 1));
    }
  }
  for (auto& [node, usage] : broker.usage) {
    if (broker.members.contains(node)) continue;
    hang_up(usage.connection);
    if (!broker.members.empty()) clear_retained_of(usage);
  }
  return error.empty();
}

int on_reload(int, void*, void*) {
  load_list();
  return kDefer;  // lets other plugins reload
}

// A revocation must not depend on SIGHUP, which mosquitto loses during a reload. A changed file
// must rest for a second, because somebody may still be copying it. While devices join, it
// never rests.
int on_tick(int, void*, void*) {
  broker.round += 1;
  if (std::exchange(broker.bridge_ended, false))
    mosquitto_broker_publish_copy(nullptr, broker.bridge_topic.c_str(), 1, "0", 0, true, nullptr);
  if (Clock::now() < broker.look_at) return kSuccess;
  broker.look_at = Clock::now() + std::chrono::seconds(1);
  const FileStamp before = std::exchange(broker.seen, stamp_of_list());
  if (broker.seen != broker.loaded && (broker.seen == before || ++broker.stale_looks > 5))
    load_list();
  return kSuccess;
}

// ---- shares ----

// Tells the gateways of an excess, at most once a minute for each member.
int refuse(const Rights& rights, Usage& usage, const char* thing) {
  if (Clock::now() < usage.report_at) return kDenied;
  usage.report_at = Clock::now() + std::chrono::minutes(1);
  mosquitto_log_printf(kLogWarning, "dunlin: %s exceeds its share of the %s", rights.name.c_str(),
                       thing);
  tell_gateways("broker", rights.name + "\n" + thing);
  return kDenied;
}

// Counts bytes that will wait for the member's socket, unless `most` bytes wait already.
bool enqueue(Usage& usage, std::size_t bytes, std::size_t most) {
  // mosquitto writes until the socket blocks. So it has sent or dropped all of earlier rounds.
  if (std::exchange(usage.round, broker.round) != broker.round && !usage.blocked)
    usage.unsent_bytes = 0;
  if (usage.unsent_bytes > most) return false;
  usage.unsent_bytes += bytes;
  return true;
}

int check_delivery(const Rights& rights, Usage& usage, std::string_view topic, std::size_t bytes) {
  // A session without a connection collects nothing.
  if (!allows(rights.read, topic) || (usage.uses_tls && usage.connection == nullptr))
    return kDenied;
  if (enqueue(usage, topic.size() + bytes, share_of(rights).unsent_bytes)) return kSuccess;
  // Others fill the queue of a gateway, so it is not to blame.
  if (rights.size != Rights::Size::device) return kDenied;
  return refuse(rights, usage, "queues, or a gateway or mirror floods it");
}

// Returns what the topic had before.
Retained set_retained(const std::string& topic, const Retained& after) {
  const Retained before = std::exchange(broker.retained[topic], after);
  if (before.owner != nullptr) before.owner->retained_bytes -= before.bytes;
  if (after.owner != nullptr) after.owner->retained_bytes += after.bytes;
  if (after.owner == nullptr) broker.retained.erase(topic);
  return before;
}

// Every device gets all of gate/+ when it connects. What a gateway retains there for other nodes
// counts more, so that it fits into a device's queue.
std::size_t weight_of(std::string_view topic, std::string_view writer) {
  return topic.substr(0, topic.rfind('/')).ends_with("/gate") && !topic.ends_with(writer) ? 8 : 1;
}

// mosquitto repeats this check whenever it delivers the retained message.
int check_retaining(const Rights& rights, Usage& usage, const std::string& topic,
                    std::size_t size) {
  const auto found = broker.retained.find(topic);
  const Retained before = found == broker.retained.end() ? Retained() : found->second;
  // A gateway must not withhold a revocation from nodes that connect later.
  const bool by_operator = rights.name == "the operator";
  if (before.by_operator && !by_operator) return kDenied;
  // The topic of a cleared message stays in mosquitto's tree, so its owner goes on paying for that.
  const Retained after{size == 0 ? before.owner : &usage, size + kRetainedOverhead,
                       by_operator && size > 0};
  const std::size_t others = usage.retained_bytes - (before.owner == &usage ? before.bytes : 0);
  if (size > 0 && others + after.bytes > share_of(rights).retained_bytes)
    return refuse(rights, usage, "retained messages");
  broker.replaced = set_retained(topic, after);
  return kSuccess;
}

int on_access(int, void* data, void*) {
  const auto& event = *static_cast<const mosquitto_evt_acl_check*>(data);
  const char* const node = mosquitto_client_username(event.client);
  const auto member = node == nullptr ? broker.members.end() : broker.members.find(node);
  if (member == broker.members.end()) return kDenied;
  const Rights& rights = member->second;
  Usage& usage = broker.usage[member->first];
  const std::string_view topic = event.topic;
  if (event.access == kRead) return check_delivery(rights, usage, topic, event.payloadlen);
  const bool fits =
      topic.size() <= kTopicBytesMax && std::ranges::count(topic, '/') < kTopicLevelsMax;
  if (event.access == kWrite) {
    // A message of QoS 2 takes effect only when its sender releases it, which no plugin sees.
    if (!fits || event.qos > 1 || !allows(rights.write, topic)) return kDenied;
    if (!event.retain) return kSuccess;
    return check_retaining(rights, usage, event.topic, event.payloadlen * weight_of(topic, node));
  }
  // Even the answer to a refused filter takes a byte.
  if (!enqueue(usage, 1, share_of(rights).unsent_bytes + kMiB)) hang_up(usage.connection);
  if (event.access != kSubscribe) return kSuccess;
  if (!fits || !allows(rights.read, topic)) return kDenied;
  if (mosquitto_client_sub_count(event.client) < share_of(rights).filters) return kSuccess;
  return refuse(rights, usage, "subscriptions");
}

int on_message(int, void* data, void*) {
  auto& event = *static_cast<mosquitto_evt_message*>(data);
  // mosquitto does not ask on_access() about the messages that its own bridge brings.
  const char* const node = mosquitto_client_username(event.client);
  if (event.retain && node != nullptr && !broker.usage[node].uses_tls &&
      broker.members.contains(node) && broker.members.at(node).name == "a bridge") {
    set_retained(event.topic, {event.payloadlen == 0 ? nullptr : &broker.usage[node],
                               event.payloadlen + kRetainedOverhead});
    return kSuccess;
  }
  // Clearing a topic without a message would only add the topic to mosquitto's tree.
  if (event.payloadlen == 0 && !broker.retained.contains(event.topic)) event.retain = false;
  // Properties for the recipient take memory that nobody counts, and Dunlin sends none.
  if (event.properties == nullptr) return kSuccess;
  if (event.retain) set_retained(event.topic, broker.replaced);
  return kDenied;
}

int start(void* plugin, const mosquitto_opt* options, int count) {
  for (const mosquitto_opt* each = options; each != options + count; ++each) {
    if (std::string_view(each->key) == "acl_file") broker.path = each->value;
    if (std::string_view(each->key) == "bridge_topic") broker.bridge_topic = each->value;
  }
  broker.slot = SSL_get_ex_new_index(0, nullptr, on_new_connection, nullptr, on_freed_connection);
  const auto listen = [&](int event, int (*callback)(int, void*, void*)) {
    return mosquitto_callback_register(plugin, event, callback, nullptr, nullptr) == kSuccess;
  };
  const bool started = broker.slot >= 0 && load_list() && listen(kOnAccess, on_access) &&
                       listen(kOnMessage, on_message) && listen(kOnReload, on_reload) &&
                       listen(kOnTick, on_tick);
  return started ? kSuccess : kInvalid;
}

}  // namespace
}  // namespace dunlin::server

extern "C" {

int mosquitto_plugin_version(int, const int*) {
  return 5;
}

int mosquitto_plugin_init(void* plugin, void**, mosquitto_opt* options, int count) {
  return dunlin::server::start(plugin, options, count);
}

int mosquitto_plugin_cleanup(void*, mosquitto_opt*, int) {
  return 0;
}
}
