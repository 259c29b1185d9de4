#pragma once
// The optional client, which connects an agent to its broker with MQTT and mutual TLS. It tries
// the credentials' addresses in turn, backs off after each round, and never waits for the network.
// Link dunlin::micro_client.

#include "dunlin_micro.h"

#ifdef __cplusplus
extern "C" {
#endif

// A reliable byte stream, such as TCP or a modem's socket. Each function gets `context`, and must
// return without waiting for the network.
typedef struct {
  void* context;
  // Begins to connect. A later read or write reports a failure. `host` stays valid.
  void (*connect)(void* context, const char* host, uint16_t port);
  // Each returns how many bytes it has moved, or 0 if it would have to wait, as while it connects.
  // Each returns -1 if the connection has failed or ended.
  int (*read)(void* context, void* out, size_t size);
  int (*write)(void* context, const void* data, size_t size);
  // Follows each `connect`. Returns a static sentence that explains the last -1, or NULL.
  const char* (*disconnect)(void* context);
} dunlin_micro_transport;

// Returns the program's one transport over BSD sockets. Link dunlin::micro_sockets. A short-lived
// POSIX thread looks up a host name. If that thread cannot start, the poll waits for DNS.
const dunlin_micro_transport* dunlin_micro_sockets(void);

// Make it static, and do not move it. During a connection, TLS also uses the heap of Mbed TLS.
typedef struct {
  uint64_t opaque[376 + 2 * sizeof(void*)];
} dunlin_micro_client;

// Prepares a new or disconnected client. The agent must be open, with a `receive_max` of at most
// 1024. Agent and transport must outlive the client. The client pings every `keep_alive_s`; 0 means
// 60. On a paid link, make that as long as the network's NAT allows.
dunlin_micro_result dunlin_micro_client_open(dunlin_micro_client* client, dunlin_micro* agent,
                                             const dunlin_micro_transport* transport,
                                             uint16_t keep_alive_s);

// Connects, handles at most one message in each direction, and returns the milliseconds until the
// next call, at most 100. It replaces dunlin_micro_poll(). On a slow processor, the computations of
// a TLS handshake can take seconds.
uint32_t dunlin_micro_client_poll(dunlin_micro_client* client);

// Returns a sentence for a log: "online", "connecting", or why the last connection has failed. It
// is valid until the next poll.
const char* dunlin_micro_client_explain(dunlin_micro_client* client);

// Ends the connection and frees its memory. Call it before deep sleep, and before you open the
// agent again. The next poll connects at once. Returns the index of the address to try next.
uint8_t dunlin_micro_client_disconnect(dunlin_micro_client* client);

// Makes a client that you have just opened begin with that address, and not with the first. A
// sleeping device then need not wait for a dead server after each wake. Any value is safe.
void dunlin_micro_client_resume(dunlin_micro_client* client, uint8_t broker);

#ifdef __cplusplus
}
#endif
