#include "tls.h"

#include <lwip/dns.h>
#include <lwip/tcp.h>
#include <mbedtls/ssl.h>
#include <mbedtls/version.h>

#include "board.h"
#include "port.h"

#define UNUSED __attribute__((unused))

static const dunlin_micro_credentials* own;
static mbedtls_ssl_config config;
static mbedtls_ssl_context session;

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
    if (tcp_connect(connection, address, own->broker_port, NULL) == ERR_OK) return;
  }
  failure = "TCP lacks memory or a route";
}

static int send_bytes(UNUSED void* context, const unsigned char* data, size_t size) {
  if (failure) return MBEDTLS_ERR_SSL_CONN_EOF;
  if (!connection || connection->state != ESTABLISHED) return MBEDTLS_ERR_SSL_WANT_WRITE;
  size = LWIP_MIN(size, tcp_sndbuf(connection));
  if (size == 0 || tcp_write(connection, data, size, TCP_WRITE_FLAG_COPY) != ERR_OK)
    return MBEDTLS_ERR_SSL_WANT_WRITE;
  tcp_output(connection);
  return size;
}

static int receive_bytes(UNUSED void* context, unsigned char* out, size_t size) {
  if (!received) return failure ? MBEDTLS_ERR_SSL_CONN_EOF : MBEDTLS_ERR_SSL_WANT_READ;
  size = pbuf_copy_partial(received, out, size, 0);
  received = pbuf_free_header(received, size);
  if (connection) tcp_recved(connection, size);
  return size;
}

static void require(int result) {
  if (result == 0) return;
  board_log("Mbed TLS reports -0x%x", -result);
  board_halt("cannot set up TLS");
}

void tls_start(const dunlin_micro_credentials* credentials) {
  static mbedtls_x509_crt authority, certificate;
  static mbedtls_pk_context key;
  own = credentials;
  mbedtls_x509_crt_init(&authority);
  mbedtls_x509_crt_init(&certificate);
  mbedtls_pk_init(&key);
  require(mbedtls_x509_crt_parse_der_nocopy(&authority, own->authority.data, own->authority.size));
  require(mbedtls_x509_crt_parse_der_nocopy(&certificate, own->certificate.data,
                                            own->certificate.size));
#if MBEDTLS_VERSION_MAJOR >= 3
  require(mbedtls_pk_parse_key(&key, own->key.data, own->key.size, NULL, 0, port_random, NULL));
#else
  require(mbedtls_pk_parse_key(&key, own->key.data, own->key.size, NULL, 0));
#endif

  mbedtls_ssl_config_init(&config);
  require(mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM,
                                      MBEDTLS_SSL_PRESET_DEFAULT));
  mbedtls_ssl_conf_rng(&config, port_random, NULL);
  mbedtls_ssl_conf_authmode(&config, MBEDTLS_SSL_VERIFY_REQUIRED);
  mbedtls_ssl_conf_ca_chain(&config, &authority, NULL);
  require(mbedtls_ssl_conf_own_cert(&config, &certificate, &key));
  require(mbedtls_ssl_conf_max_frag_len(&config, MBEDTLS_SSL_MAX_FRAG_LEN_4096));

  mbedtls_ssl_init(&session);
  require(mbedtls_ssl_setup(&session, &config));
  // Only the broker's certificate has this name. A gateway's may have the broker's host name.
  require(mbedtls_ssl_set_hostname(&session, DUNLIN_MICRO_BROKER_NAME));
  mbedtls_ssl_set_bio(&session, NULL, send_bytes, receive_bytes, NULL);
}

void tls_open(void) {
  board_log("connecting to %s:%u", own->broker_host, own->broker_port);
  failure = NULL;
  resolving = true;
  ip_addr_t address;
  const err_t result = dns_gethostbyname(own->broker_host, &address, on_resolved, NULL);
  if (result != ERR_INPROGRESS) on_resolved(NULL, result == ERR_OK ? &address : NULL, NULL);
}

void tls_close(void) {
  resolving = false;
  if (connection) tcp_abort(connection);  // calls on_error()
  if (received) pbuf_free(received);
  received = NULL;
  require(mbedtls_ssl_session_reset(&session));
}

static const char* explain(int error) {
  switch (error) {
    case MBEDTLS_ERR_X509_CERT_VERIFY_FAILED:
      return "the server is not the broker of this fleet";
    case MBEDTLS_ERR_SSL_FATAL_ALERT_MESSAGE:
      return "the broker refuses TLS; our certificate may be expired or revoked";
    case MBEDTLS_ERR_SSL_BAD_INPUT_DATA:
    case MBEDTLS_ERR_SSL_INVALID_RECORD:
      return "a TLS record is too large or malformed";
    case MBEDTLS_ERR_SSL_PEER_CLOSE_NOTIFY:
      return "the broker has closed the connection";
    default:
      return failure ? failure : "TLS has failed";
  }
}

static int bytes_moved(int result) {
  if (result > 0) return result;
  if (result == MBEDTLS_ERR_SSL_WANT_READ || result == MBEDTLS_ERR_SSL_WANT_WRITE) return 0;
  board_log("%s (Mbed TLS: -0x%x)", explain(result), -result);
  return -1;
}

int tls_read(void* out, size_t size) {
  return bytes_moved(mbedtls_ssl_read(&session, out, size));
}

int tls_write(const void* data, size_t size) {
  return bytes_moved(mbedtls_ssl_write(&session, data, size));
}
