#include "tcp.h"

#include <lwip/dns.h>
#include <lwip/tcp.h>

#include "ethernet.h"

#define UNUSED __attribute__((unused))

static const char* waiting_host;  // until DHCP has given us an address
static uint16_t broker_port;
static bool resolving;
static struct tcp_pcb* connection;
static struct pbuf* received;  // bytes that TLS has not read yet
static const char* failure;    // of DNS or TCP

static err_t on_received(UNUSED void* context, UNUSED struct tcp_pcb* pcb, struct pbuf* data,
                         UNUSED err_t error) {
  if (!data) {
    failure = "the broker has closed the connection";
  } else if (received) {
    pbuf_cat(received, data);
  } else {
    received = data;
  }
  return ERR_OK;
}

static void on_error(UNUSED void* context, UNUSED err_t error) {
  connection = NULL;  // lwIP has freed it
  failure = "the broker is unreachable";
}

static void on_resolved(UNUSED const char* name, const ip_addr_t* address, UNUSED void* context) {
  if (!resolving) return;
  resolving = false;
  if (!address) {
    failure = "DNS does not find the broker";
    return;
  }
  // Only for QEMU, whose router leads to the loopback interface of the host.
  if (ip_addr_isloopback(address)) address = netif_ip_gw4(netif_default);
  connection = tcp_new();
  if (connection) {
    tcp_recv(connection, on_received);
    tcp_err(connection, on_error);
    if (tcp_connect(connection, address, broker_port, NULL) == ERR_OK) return;
  }
  failure = "TCP lacks memory or a route";
}

static void connect(UNUSED void* context, const char* host, uint16_t port) {
  failure = NULL;
  waiting_host = host;
  broker_port = port;
}

static void resolve(void) {
  resolving = true;
  ip_addr_t address;
  const err_t result = dns_gethostbyname(waiting_host, &address, on_resolved, NULL);
  waiting_host = NULL;
  if (result != ERR_INPROGRESS) on_resolved(NULL, result == ERR_OK ? &address : NULL, NULL);
}

static int send_bytes(UNUSED void* context, const void* data, size_t size) {
  if (waiting_host && ethernet_has_address()) resolve();
  if (failure) return -1;
  if (!connection || connection->state != ESTABLISHED) return 0;
  size = LWIP_MIN(size, tcp_sndbuf(connection));
  if (size == 0 || tcp_write(connection, data, size, TCP_WRITE_FLAG_COPY) != ERR_OK) return 0;
  tcp_output(connection);
  return size;
}

static int receive_bytes(UNUSED void* context, void* out, size_t size) {
  if (!received) return failure ? -1 : 0;
  size = pbuf_copy_partial(received, out, size, 0);
  received = pbuf_free_header(received, size);
  if (connection) tcp_recved(connection, size);
  return size;
}

static const char* disconnect(UNUSED void* context) {
  const char* const reason = failure;
  resolving = false;
  if (connection) tcp_abort(connection);  // calls on_error()
  if (received) pbuf_free(received);
  received = NULL;
  return reason;
}

const dunlin_micro_transport tcp_transport = {NULL, connect, receive_bytes, send_bytes, disconnect};
