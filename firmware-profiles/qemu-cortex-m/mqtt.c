#include "mqtt.h"

#include <string.h>

#include "board.h"
#include "ethernet.h"
#include "port.h"
#include "tls.h"

// On a paid link, make the keep-alive as long as the network's NAT allows.
enum { KEEP_ALIVE_S = 20, TIMEOUT_MS = 20000, BACK_OFF_MIN_MS = 1000, BACK_OFF_MAX_MS = 64000 };
enum { CONNECT = 0x10, CONNACK = 0x20, PUBLISH = 0x30, SUBSCRIBE = 0x82, SUBACK = 0x90 };
enum { PINGREQ = 0xc0, PINGRESP = 0xd0 };
enum { RETAIN = 1, CLEAN_SESSION = 2, RETAINED_WILL = 0x24 };

static dunlin_micro* agent;
static const char* client_id;
static enum { OFFLINE, CONNECTING, SUBSCRIBING, ONLINE } state;
static uint64_t connect_at, ping_at, give_up_at;
static uint32_t back_off_ms = BACK_OFF_MIN_MS;

static struct {
  uint8_t bytes[64 + DUNLIN_MICRO_TOPIC_MAX + DUNLIN_MICRO_SEND_MAX];
  size_t size, sent;
} out;

static struct {
  enum { TYPE, LENGTH, BODY } expects;
  uint8_t type, length_bits;
  size_t size, received;
  uint8_t body[2 + DUNLIN_MICRO_TOPIC_MAX + MQTT_RECEIVE_MAX];
} in;

// Ends the connection. The reason is NULL if it is in the log already.
static void disconnect(const char* reason) {
  if (reason) board_log("%s", reason);
  tls_close();
  dunlin_micro_set_connected(agent, false);
  state = OFFLINE;
  out.size = out.sent = 0;
  in.expects = TYPE;
  // The random part keeps the devices of a fleet from returning all at once.
  const unsigned delay_ms = back_off_ms / 2 + port_random_number() % (back_off_ms / 2);
  connect_at = board_clock_ms() + delay_ms;
  if (back_off_ms < BACK_OFF_MAX_MS) back_off_ms *= 2;
  board_log("offline; next attempt in %u ms", delay_ms);
}

static void put(const void* data, size_t size) {
  if (size > sizeof out.bytes - out.size) board_halt("an MQTT packet exceeds its buffer");
  memcpy(out.bytes + out.size, data, size);
  out.size += size;
}

static void put_byte(uint8_t byte) {
  put(&byte, 1);
}

static void put_u16(uint16_t number) {
  put_byte(number >> 8);
  put_byte(number & 0xff);
}

static void put_text(const char* text) {
  put_u16(strlen(text));
  put(text, strlen(text));
}

static void put_header(uint8_t type, size_t size) {
  put_byte(type);
  for (; size >= 0x80; size >>= 7) put_byte(size | 0x80);
  put_byte(size);
}

static void connect(void) {
  const char* topic;
  dunlin_micro_bytes will;
  const dunlin_micro_result result = dunlin_micro_will(agent, &topic, &will);
  if (result != DUNLIN_MICRO_OK) {
    disconnect(dunlin_micro_explain(result));
    return;
  }
  put_header(CONNECT, 10 + 2 + strlen(client_id) + 2 + strlen(topic) + 2 + will.size);
  put_text("MQTT");
  put_byte(4);  // version 3.1.1
  put_byte(CLEAN_SESSION | RETAINED_WILL);
  put_u16(KEEP_ALIVE_S);
  put_text(client_id);
  put_text(topic);
  put_u16(will.size);
  put(will.data, will.size);
  tls_open();
  state = CONNECTING;
  give_up_at = board_clock_ms() + TIMEOUT_MS;
}

static void subscribe(void) {
  const char* filter = dunlin_micro_subscription(agent);
  put_header(SUBSCRIBE, 2 + 2 + strlen(filter) + 1);
  put_u16(1);  // packet id
  put_text(filter);
  put_byte(0);  // QoS
  state = SUBSCRIBING;
}

bool mqtt_publish(const char* topic, const void* payload, size_t size, bool retain) {
  if (state != ONLINE || out.size > 0) return false;
  put_header(PUBLISH | (retain ? RETAIN : 0), 2 + strlen(topic) + size);
  put_text(topic);
  put(payload, size);
  return true;
}

static void schedule_ping(void) {
  ping_at = board_clock_ms() + KEEP_ALIVE_S * 1000;
  give_up_at = ping_at + TIMEOUT_MS;
}

static void handle_message(void) {
  const size_t topic_size = in.body[0] << 8 | in.body[1];
  if (2 + topic_size > in.size) {
    disconnect("an MQTT packet is malformed");
    return;
  }
  const uint8_t* topic = in.body + 2;
  const dunlin_micro_result result = dunlin_micro_receive(
      agent, (const char*)topic, topic_size, topic + topic_size, in.size - 2 - topic_size);
  if (result != DUNLIN_MICRO_OK) board_log("refused a message: %s", dunlin_micro_explain(result));
}

static void handle_packet(void) {
  if (in.size > sizeof in.body) {
    board_log("skipped a packet of %u bytes", in.size);
  } else if ((in.type & ~RETAIN) == PUBLISH) {
    handle_message();
  } else if (state == CONNECTING && in.type == CONNACK && in.size == 2 && in.body[1] == 0 &&
             out.size == 0) {
    subscribe();
  } else if (state == SUBSCRIBING && in.type == SUBACK && in.size == 3 && in.body[2] == 0) {
    state = ONLINE;
    schedule_ping();
    dunlin_micro_set_connected(agent, true);
    board_log("online");
  } else if (state == ONLINE && in.type == PINGRESP) {
    schedule_ping();
    back_off_ms = BACK_OFF_MIN_MS;  // only a connection that lasts ends the back-off
  } else {
    disconnect(state == ONLINE ? "an MQTT packet is unexpected" : "the broker refuses this device");
  }
}

static void handle_byte(uint8_t byte) {
  if (in.expects == TYPE) {
    in.type = byte;
    in.size = in.received = in.length_bits = 0;
    in.expects = LENGTH;
  } else if (in.expects == BODY) {
    if (in.received < sizeof in.body) in.body[in.received] = byte;
    ++in.received;
  } else if (in.length_bits < 28) {
    in.size |= (size_t)(byte & 0x7f) << in.length_bits;
    in.length_bits += 7;
    if (byte < 0x80) in.expects = BODY;
  } else {
    disconnect("an MQTT packet is malformed");
  }
  if (in.expects == BODY && in.received == in.size) {
    in.expects = TYPE;
    handle_packet();
  }
}

// A flood cannot hold this loop, because only ethernet_poll() brings more bytes.
static void receive(void) {
  while (state != OFFLINE) {
    uint8_t bytes[64];
    const int count = tls_read(bytes, sizeof bytes);
    if (count == 0) return;
    if (count < 0) disconnect(NULL);
    for (int i = 0; i < count && state != OFFLINE; ++i) handle_byte(bytes[i]);
  }
}

static void send(void) {
  const int count = tls_write(out.bytes + out.sent, out.size - out.sent);
  if (count < 0) disconnect(NULL);
  if (count > 0) out.sent += count;
  if (out.sent == out.size) out.size = out.sent = 0;
}

void mqtt_start(dunlin_micro* open_agent, const dunlin_micro_credentials* credentials) {
  agent = open_agent;
  client_id = credentials->node;
  tls_start(credentials);
}

void mqtt_poll(void) {
  const uint64_t now = board_clock_ms();
  if (state == OFFLINE && now >= connect_at && ethernet_has_address()) connect();
  receive();
  if (out.size > 0) send();
  if (state == ONLINE && now >= ping_at && out.size == 0) {
    put_header(PINGREQ, 0);
    ping_at = UINT64_MAX;
  }
  if (state != OFFLINE && now >= give_up_at) disconnect("the broker does not answer");
}
