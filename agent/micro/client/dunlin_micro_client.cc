#include "dunlin_micro_client.h"

#include "broker_session.h"
#include "client_access.h"
#include "tls_transport.h"

namespace dunlin::micro {

namespace {

constexpr uint64_t kClientMark = 0x64756e6c696e0002;
constexpr uint16_t kDefaultKeepAliveS = 60;

struct Client {
  Client(dunlin_micro* agent, const dunlin_micro_transport& transport, uint16_t keep_alive_s)
      : tls(transport, *config_of(agent)->credentials),
        session(agent, tls.transport(), keep_alive_s) {}
  // A freestanding compiler may lack <new>.
  static void* operator new(size_t, dunlin_micro_client* memory) { return memory->opaque + 1; }

  TlsTransport tls;
  BrokerSession session;
};
static_assert(sizeof(Client) + sizeof kClientMark <= sizeof(dunlin_micro_client));

Client* client_in(dunlin_micro_client* memory) {
  if (memory == nullptr || memory->opaque[0] != kClientMark) return nullptr;
  return __builtin_launder(reinterpret_cast<Client*>(memory->opaque + 1));
}

}  // namespace

}  // namespace dunlin::micro

using namespace dunlin::micro;

dunlin_micro_result dunlin_micro_client_open(dunlin_micro_client* memory, dunlin_micro* agent,
                                             const dunlin_micro_transport* transport,
                                             uint16_t keep_alive_s) {
  if (memory == nullptr) return DUNLIN_MICRO_BAD_CONFIG;
  memory->opaque[0] = 0;
  const dunlin_micro_config* const config = config_of(agent);
  if (config == nullptr) return DUNLIN_MICRO_NOT_OPEN;
  const bool complete = transport && transport->connect && transport->read && transport->write &&
                        transport->disconnect;
  if (!complete || config->receive_max > BrokerSession::kReceiveMax) return DUNLIN_MICRO_BAD_CONFIG;
  new (memory) Client(agent, *transport, keep_alive_s != 0 ? keep_alive_s : kDefaultKeepAliveS);
  memory->opaque[0] = kClientMark;
  return DUNLIN_MICRO_OK;
}

uint32_t dunlin_micro_client_poll(dunlin_micro_client* memory) {
  Client* const client = client_in(memory);
  return client == nullptr ? BrokerSession::kPollMs : client->session.poll();
}

const char* dunlin_micro_client_explain(dunlin_micro_client* memory) {
  const Client* const client = client_in(memory);
  return client == nullptr ? "the client is not open" : client->session.explain();
}

uint8_t dunlin_micro_client_disconnect(dunlin_micro_client* memory) {
  Client* const client = client_in(memory);
  return client == nullptr ? 0 : client->session.disconnect();
}

void dunlin_micro_client_resume(dunlin_micro_client* memory, uint8_t broker) {
  if (Client* const client = client_in(memory)) client->session.resume(broker);
}
