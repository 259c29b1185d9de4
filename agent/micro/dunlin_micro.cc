#include "dunlin_micro.h"

#include "client_access.h"
#include "gateway_session.h"
#include "stream_values.h"

namespace dunlin::micro {

namespace {

constexpr uint64_t kOpenMark = 0x64756e6c696e0001;
constexpr uint32_t kBusyMs = 100, kAfterErrorMs = 5000, kAfterFailedWriteMs = 60000,
                   kIdleMs = 3600 * 1000;

struct Agent {
  Agent(const dunlin_micro_config& given, uint64_t nonce)
      : config(given),
        store(config),
        outbox(config, store, nonce),
        session(config, store, outbox, health) {
    if (config.receive_max == 0) config.receive_max = DUNLIN_MICRO_RECEIVE_MIN;
  }
  // A freestanding compiler may lack <new>.
  static void* operator new(size_t, dunlin_micro* memory) { return memory->opaque + 1; }

  dunlin_micro_config config;
  Health health{};
  Result error = DUNLIN_MICRO_OK;
  uint64_t resume_at = 0;  // after an error
  bool connected = false;
  Store store;
  Outbox outbox;
  Session session;
};
static_assert(sizeof(Agent) + sizeof kOpenMark <= sizeof(dunlin_micro));

// Each call begins here, so none works with the times of a clock that has restarted.
Agent* agent_in(dunlin_micro* memory) {
  if (memory == nullptr || memory->opaque[0] != kOpenMark) return nullptr;
  Agent* const agent = __builtin_launder(reinterpret_cast<Agent*>(memory->opaque + 1));
  if (agent->store.notice_clock_restart()) {
    agent->session.restart_clock();
    agent->resume_at = 0;
  }
  return agent;
}

Result mount(Agent* agent) {
  return agent == nullptr ? DUNLIN_MICRO_NOT_OPEN : agent->store.mount();
}

// An unconfirmed session only greets and reports, and writes nothing. So it can tell of a failed
// flash.
void work(Agent& agent) {
  const bool only_reports = agent.store.write_failed() && !agent.store.hash_failed() &&
                            !agent.session.confirmed() && agent.store.state().control.head > 0;
  agent.error = only_reports ? DUNLIN_MICRO_OK : agent.store.mount();
  if (agent.error == DUNLIN_MICRO_OK) agent.error = agent.session.step();
  if (agent.error == DUNLIN_MICRO_OK) return;
  const bool unwritable = agent.store.write_failed();
  if (unwritable) agent.session.restart();
  agent.resume_at = agent.store.clock_ms() + (unwritable ? kAfterFailedWriteMs : kAfterErrorMs);
}

bool is_complete(const dunlin_micro_config& config) {
  const dunlin_micro_port* const port = config.port;
  return port && port->read && port->program && port->erase && port->clock_ms &&
         FlashRing::supports(*port) && config.send_interval_s <= 31 * 86400 &&
         (config.receive_max == 0 || config.receive_max >= DUNLIN_MICRO_RECEIVE_MIN);
}

const char* read_string(Reader& in, size_t size_max) {
  const Bytes text = in.bytes();
  in.require(text.size > 1 && text.size <= size_max + 1 && text.data[text.size - 1] == 0);
  return reinterpret_cast<const char*>(text.data);
}

// `file` begins where `in` began.
void read_checksum(Reader& in, const Bytes& file) {
  const Hash checksum = hash_of(in.ok() ? in.since(file) : Bytes{});
  in.require(equal(in.raw(4), {checksum.data, 4}));
}

void read_more_brokers(Reader& in, dunlin_micro_credentials& out) {
  const size_t items = in.array();
  in.require(items % 2 == 1 && items / 2 < UINT8_MAX && in.number() == 2);
  const Bytes start = in.rest();
  for (; in.ok() && out.broker_count <= items / 2; ++out.broker_count) {
    read_string(in, 255);
    in.number();
  }
  out.more_brokers = in.since(start);
}

}  // namespace

const dunlin_micro_config* config_of(dunlin_micro* memory) {
  const Agent* const agent = agent_in(memory);
  return agent == nullptr ? nullptr : &agent->config;
}

uint32_t poll_agent(dunlin_micro* memory, Publish publish, void* context) {
  Agent* const agent = agent_in(memory);
  if (agent == nullptr || !agent->connected) return kIdleMs;
  if (publish == nullptr) {
    agent->error = DUNLIN_MICRO_BAD_CONFIG;
    return kIdleMs;
  }
  const auto wait_ms = [&] {
    const uint64_t now = agent->store.clock_ms();
    const uint64_t due = greater(agent->session.deadline(), agent->resume_at);
    return static_cast<uint32_t>(lesser(greater(due, now) - now, kIdleMs));
  };
  Outbox& outbox = agent->outbox;
  if (outbox.empty() && wait_ms() == 0) work(*agent);
  if (outbox.empty()) return wait_ms();
  const Bytes payload = outbox.payload();
  const bool retain = outbox.type() == Type::hello;
  if (!publish(context, outbox.topic(), payload.data, payload.size, retain)) return kBusyMs;
  outbox.clear();
  return wait_ms();
}

}  // namespace dunlin::micro

using namespace dunlin::micro;

const char* dunlin_micro_explain(dunlin_micro_result result) {
  static const char* const kSentences[] = {"ok",
                                           "the configuration or the port is invalid",
                                           "the credentials are absent or damaged",
                                           "a stream is invalid or unknown",
                                           "a value is invalid or too large",
                                           "a message is malformed or forged",
                                           "the flash has another layout; erase it",
                                           "the catalog is full until a gateway answers",
                                           "the flash has failed",
                                           "Mbed TLS lacks memory or random bytes",
                                           "the agent is not open"};
  return static_cast<unsigned>(result) <= DUNLIN_MICRO_NOT_OPEN ? kSentences[result]
                                                                : "unknown result";
}

dunlin_micro_result dunlin_micro_read_credentials(const void* file, size_t size,
                                                  dunlin_micro_credentials* out) {
  static constexpr Fixed<7> kKeyPrefix{{0x30, 0x77, 0x02, 0x01, 0x01, 0x04, 0x20}};
  if (out == nullptr) return DUNLIN_MICRO_BAD_CONFIG;
  *out = {};
  if (psa_crypto_init() != PSA_SUCCESS) return DUNLIN_MICRO_CRYPTO_FAILED;
  const Bytes all{static_cast<const uint8_t*>(file), file == nullptr ? 0 : size};
  Reader in(all);
  in.require(in.array() == 11 && equal(in.item().content, bytes_of("dunlin micro")) &&
             in.number() == 1);
  out->fleet = read_string(in, 64);
  out->cell = read_string(in, 64);
  out->name = read_string(in, 128);
  out->broker_count = 1;
  const Bytes before_host = in.rest();
  out->broker_host = read_string(in, 255);
  const Bytes host = in.since(before_host);
  const bool has_more_brokers = in.ok() && host.data[host.size - 2] == 0;
  out->broker_port = static_cast<uint16_t>(in.number());
  out->key = in.bytes();
  out->certificate = in.bytes();
  out->authority = in.bytes();
  out->gateways = in.bytes();
  in.require(out->key.size == 121 && equal({out->key.data, sizeof kKeyPrefix}, kKeyPrefix) &&
             out->certificate.size <= DUNLIN_MICRO_CERTIFICATE_MAX && out->gateways.size > 0 &&
             out->gateways.size % kPublicKeyBytes == 0 &&
             out->gateways.size / kPublicKeyBytes <= DUNLIN_MICRO_GATEWAYS_MAX);
  const HashMonitor hashes;
  read_checksum(in, all);
  if (has_more_brokers) {
    read_more_brokers(in, *out);
    read_checksum(in, all);
  }
  if (in.ok()) {
    Writer(reinterpret_cast<uint8_t*>(out->node), sizeof out->node)
        .hex(node_id_of(public_key_of(out->key)));
    if (!hashes.failed()) return DUNLIN_MICRO_OK;
  }
  *out = {};
  return hashes.failed() ? DUNLIN_MICRO_CRYPTO_FAILED : DUNLIN_MICRO_BAD_CREDENTIALS;
}

const char* dunlin_micro_broker(const dunlin_micro_credentials* credentials, uint8_t index,
                                uint16_t* port) {
  const char* host = credentials->broker_host;
  *port = credentials->broker_port;
  Reader in(credentials->more_brokers);
  for (int left = credentials->broker_count > 1 ? index % credentials->broker_count : 0; left > 0;
       --left) {
    host = read_string(in, 255);
    *port = static_cast<uint16_t>(in.number());
  }
  return host;
}

dunlin_micro_result dunlin_micro_open(dunlin_micro* memory, const dunlin_micro_config* config) {
  if (memory == nullptr) return DUNLIN_MICRO_BAD_CONFIG;
  memory->opaque[0] = 0;
  if (config == nullptr || !is_complete(*config)) return DUNLIN_MICRO_BAD_CONFIG;
  if (config->credentials == nullptr || config->credentials->key.size == 0)
    return DUNLIN_MICRO_BAD_CREDENTIALS;
  if (!streams_are_valid(config->streams, config->stream_count)) return DUNLIN_MICRO_BAD_STREAM;
  if (psa_crypto_init() != PSA_SUCCESS) return DUNLIN_MICRO_CRYPTO_FAILED;
  uint64_t nonce = 0;
  DUNLIN_MICRO_TRY(draw_random(*config->port, nonce));
  Agent* const agent = new (memory) Agent(*config, nonce);
  if (agent->store.hash_failed()) return DUNLIN_MICRO_CRYPTO_FAILED;  // its node id is wrong
  memory->opaque[0] = kOpenMark;
  return mount(agent);
}

dunlin_micro_value dunlin_micro_number(double number) {
  return {DUNLIN_MICRO_REAL, {number}};
}

dunlin_micro_value dunlin_micro_integer(int64_t integer) {
  dunlin_micro_value value{DUNLIN_MICRO_INTEGER, {}};
  value.as.integer = integer;
  return value;
}

dunlin_micro_value dunlin_micro_bool(bool truth) {
  return {DUNLIN_MICRO_BOOL, dunlin_micro_integer(truth).as};
}

dunlin_micro_value dunlin_micro_text(const char* text) {
  dunlin_micro_value value{DUNLIN_MICRO_TEXT, {}};
  value.as.text = text;
  return value;
}

dunlin_micro_result dunlin_micro_append(dunlin_micro* memory, size_t stream,
                                        const dunlin_micro_value* values, size_t count) {
  Agent* const agent = agent_in(memory);
  if (agent == nullptr) return DUNLIN_MICRO_NOT_OPEN;
  Result result = mount(agent);
  if (result == DUNLIN_MICRO_OK) result = agent->store.append(stream, values, count);
  if (result != DUNLIN_MICRO_OK) agent->health.refused += 1;
  return result;
}

dunlin_micro_result dunlin_micro_set_time(dunlin_micro* memory, uint64_t utc_ms) {
  Agent* const agent = agent_in(memory);
  DUNLIN_MICRO_TRY(mount(agent));
  if (!is_plausible_utc(utc_ms)) return DUNLIN_MICRO_BAD_VALUE;
  DUNLIN_MICRO_TRY(agent->session.set_utc_offset(utc_ms - agent->store.clock_ms(), 1000));
  agent->session.stop_asking_for_time();
  return DUNLIN_MICRO_OK;
}

const char* dunlin_micro_subscription(dunlin_micro* memory) {
  Agent* const agent = agent_in(memory);
  return agent == nullptr ? "" : agent->outbox.inbox(nullptr);
}

dunlin_micro_result dunlin_micro_will(dunlin_micro* memory, const char** topic,
                                      dunlin_micro_bytes* payload) {
  Agent* const agent = agent_in(memory);
  if (agent == nullptr) return DUNLIN_MICRO_NOT_OPEN;
  if (agent->store.hash_failed()) DUNLIN_MICRO_TRY(mount(agent));
  DUNLIN_MICRO_TRY(agent->outbox.hello(false));
  *topic = agent->outbox.topic();
  *payload = agent->outbox.payload();
  agent->outbox.clear();
  return DUNLIN_MICRO_OK;
}

void dunlin_micro_set_connected(dunlin_micro* memory, bool connected) {
  Agent* const agent = agent_in(memory);
  if (agent == nullptr) return;
  agent->connected = connected;
  agent->session.restart();
}

dunlin_micro_result dunlin_micro_receive(dunlin_micro* memory, const char* topic, size_t topic_size,
                                         const void* payload, size_t size) {
  Agent* const agent = agent_in(memory);
  DUNLIN_MICRO_TRY(mount(agent));
  for (Reader keys(agent->config.credentials->gateways);
       agent->connected && keys.rest().size > 0;) {
    const Bytes key = keys.raw(kPublicKeyBytes);
    const NodeId gateway = node_id_of(key);
    if (equal(bytes_of(agent->outbox.inbox(&gateway)),
              {reinterpret_cast<const uint8_t*>(topic), topic_size}))
      return agent->session.receive(key, {static_cast<const uint8_t*>(payload), size});
  }
  return DUNLIN_MICRO_OK;
}

uint32_t dunlin_micro_poll(dunlin_micro* memory) {
  const dunlin_micro_config* const config = config_of(memory);
  return config == nullptr ? kIdleMs
                           : poll_agent(memory, config->port->publish, config->port->context);
}

void dunlin_micro_flush(dunlin_micro* memory) {
  if (Agent* const agent = agent_in(memory)) agent->session.flush();
}

dunlin_micro_status dunlin_micro_get_status(dunlin_micro* memory) {
  const Agent* const agent = agent_in(memory);
  if (agent == nullptr) return {0, 0, 0, false, false, DUNLIN_MICRO_NOT_OPEN};
  const Store& store = agent->store;
  return {store.state().chain.head - store.state().acked[kReadingsTrack],
          store.state().lost,
          store.utc_ms(),
          agent->session.confirmed(),
          agent->session.settled(),
          store.write_failed() ? DUNLIN_MICRO_FLASH_FAILED : agent->error};
}
