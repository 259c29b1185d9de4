#pragma once
// Dunlin's agent for microcontrollers. It keeps readings in a ring in NOR flash, and delivers them
// to gateways through dunlin_micro_client.h or the application's own MQTT client.
// docs/guides/microcontrollers.md shows how to use it.
//
// The agent has no heap or threads, but Mbed TLS allocates while it hashes, signs and verifies. The
// agent calls psa_crypto_init() itself. Call the library from one task at a time, and never from a
// callback of its port. Any call may write to the flash, and the power may fail at any moment.

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum {
  DUNLIN_MICRO_STREAMS_MAX = 8,
  DUNLIN_MICRO_FIELDS_MAX = 24,         // of one stream, with its tags
  DUNLIN_MICRO_GATEWAYS_MAX = 8,        // that credentials name
  DUNLIN_MICRO_TOPIC_MAX = 224,         // bytes, with the terminating zero
  DUNLIN_MICRO_SEND_MAX = 1280,         // bytes of the largest payload that the agent publishes
  DUNLIN_MICRO_RECEIVE_MIN = 512,       // the MQTT client must take payloads of so many bytes
  DUNLIN_MICRO_CERTIFICATE_MAX = 800,   // bytes
  DUNLIN_MICRO_VALUES_BYTES_MAX = 224,  // of a reading: up to 9 for a number, size + 2 for a text
  DUNLIN_MICRO_SCHEMA_BYTES_MAX = 900   // of all streams: names and units, 24 a stream, 8 a field
};

typedef enum {
  DUNLIN_MICRO_OK,
  DUNLIN_MICRO_BAD_CONFIG,       // the configuration or the port breaks a rule of this header
  DUNLIN_MICRO_BAD_CREDENTIALS,  // they are absent, damaged, or of a newer version
  DUNLIN_MICRO_BAD_STREAM,       // a stream breaks a rule of this header
  DUNLIN_MICRO_BAD_VALUE,        // a value does not fit its field, or the reading is too large
  DUNLIN_MICRO_BAD_MESSAGE,      // it is malformed, or its signature is wrong
  DUNLIN_MICRO_OTHER_LAYOUT,     // the flash has a log of another size or version; it is untouched
  DUNLIN_MICRO_CATALOG_FULL,     // too many changes of streams await a gateway
  DUNLIN_MICRO_FLASH_FAILED,     // the next call tries again
  DUNLIN_MICRO_CRYPTO_FAILED,    // Mbed TLS lacks memory or random bytes; try again
  DUNLIN_MICRO_NOT_OPEN
} dunlin_micro_result;

// Returns a static sentence for a log.
const char* dunlin_micro_explain(dunlin_micro_result result);

// ---- credentials ----

// Make TLS verify this name, and not `broker_host`. Only the broker's certificate has it.
#define DUNLIN_MICRO_BROKER_NAME "broker.dunlin.invalid"

typedef struct {
  const uint8_t* data;
  size_t size;
} dunlin_micro_bytes;

// The contents of the file that `dunlin device add --micro` writes. The pointers point into it.
typedef struct {
  const char* fleet;
  const char* cell;
  const char* name;
  const char* broker_host;  // the name or address to try first
  uint16_t broker_port;
  char node[33];                    // the node id in hex
  dunlin_micro_bytes key;           // the private key for TLS, in DER; keep it secret
  dunlin_micro_bytes certificate;   // the client certificate for TLS, in DER
  dunlin_micro_bytes authority;     // the only certificate that TLS may trust, in DER
  dunlin_micro_bytes gateways;      // their public keys, 91 bytes each
  dunlin_micro_bytes more_brokers;  // for dunlin_micro_broker()
  uint8_t broker_count;             // of addresses, at least 1
} dunlin_micro_credentials;

// Checks and parses a file of credentials. Ignores bytes after its end, such as the rest of a
// partition. The file must stay in place for as long as `out` is used.
dunlin_micro_result dunlin_micro_read_credentials(const void* file, size_t size,
                                                  dunlin_micro_credentials* out);

// Returns the host of one of the brokers' addresses, and sets its port. `index` counts from 0,
// modulo `broker_count`. Try the addresses in turn: any server of the fleet takes the readings.
const char* dunlin_micro_broker(const dunlin_micro_credentials* credentials, uint8_t index,
                                uint16_t* port);

// ---- what the application provides ----

// Each function gets `context`, and returns false if it fails. Flash addresses count from 0.
typedef struct {
  void* context;
  uint32_t flash_size;    // a multiple of `erase_size` and of 4096, and at least 8 times each
  uint32_t erase_size;    // bytes of a sector: a power of two
  uint32_t program_size;  // bytes that the flash programs at once: a power of two up to 32
  // Reads at any address. Bytes with an ECC error must read as zeros, which is no failure.
  bool (*read)(void* context, uint32_t address, void* out, size_t size);
  // Programs whole, erased units of `program_size`, and never across a multiple of 64 bytes.
  bool (*program)(void* context, uint32_t address, const void* data, size_t size);
  // Sets the sector that begins at `address` to 0xff.
  bool (*erase)(void* context, uint32_t address);
  // Returns the milliseconds since any moment, such as power-up or 1970. Nobody may set it forward.
  // A step backwards counts as a cold start, so widen a clock that wraps.
  uint64_t (*clock_ms)(void* context);
  // Gives bytes from a cryptographic generator. NULL means psa_generate_random().
  bool (*random)(void* context, void* out, size_t size);
  // Sends or copies a message, with QoS 0. After false, the agent offers it again in 100 ms.
  // Leave it NULL if you use dunlin_micro_client.h.
  bool (*publish)(void* context, const char* topic, const void* payload, size_t size, bool retain);
} dunlin_micro_port;

typedef enum {
  DUNLIN_MICRO_REAL,     // a double; takes 9 bytes
  DUNLIN_MICRO_INTEGER,  // 64 bits with a sign
  DUNLIN_MICRO_DECIMAL,  // a number that is rounded to `decimals` places; best for measurements
  DUNLIN_MICRO_BOOL,
  DUNLIN_MICRO_TEXT,
  DUNLIN_MICRO_TAG  // a text that tells series apart, such as a room
} dunlin_micro_type;

typedef enum {
  DUNLIN_MICRO_ANY_KIND,
  DUNLIN_MICRO_MEASUREMENT,
  DUNLIN_MICRO_COUNTER,
  DUNLIN_MICRO_DIRECTION,
  DUNLIN_MICRO_STATE
} dunlin_micro_kind;

// Names have 1 to 64 letters, digits and underscores, begin with a letter, and are unique.
typedef struct {
  const char* name;
  dunlin_micro_type type;
  uint8_t decimals;        // up to 9, and only for DUNLIN_MICRO_DECIMAL
  const char* unit;        // UTF-8 of up to 64 bytes, or NULL
  dunlin_micro_kind kind;  // tells queries and charts how to aggregate
} dunlin_micro_field;

// A new firmware may change its streams freely. Stored readings keep their former definitions.
typedef struct {
  const char* name;
  const dunlin_micro_field* fields;
  size_t field_count;
} dunlin_micro_stream;

// The agent copies this structure. Everything that it points to must outlive the agent.
typedef struct {
  const dunlin_micro_port* port;
  const dunlin_micro_credentials* credentials;
  const dunlin_micro_stream* streams;
  size_t stream_count;
  // A connected agent sends its new readings at most so often, with one signature. Gateways expect
  // a message within this time, or within five minutes if that is longer. At most 31 days.
  uint32_t send_interval_s;
  uint32_t receive_max;  // the largest payload that the MQTT client takes; 0 means the minimum
  bool sleeps;           // the application disconnects, and returns every `send_interval_s`
  // `clock_ms` has run on since an open that succeeded, as through deep sleep. Without it, each
  // start is cold, and takes up to 1 kB of flash. So a device that powers down between readings
  // should use its real-time clock as `clock_ms`.
  bool woke;
} dunlin_micro_config;

// ---- the agent ----

// All memory of an agent. Make it static, and do not move it. Deep sleep need not preserve it.
typedef struct {
  uint64_t opaque[672 + 20 * sizeof(void*)];
} dunlin_micro;

// Recovers the log from the flash, or begins one and overwrites other data. Nothing needs closing.
// With a new key on an old flash, it declares the pending readings lost.
dunlin_micro_result dunlin_micro_open(dunlin_micro* agent, const dunlin_micro_config* config);

typedef struct {
  dunlin_micro_type type;
  union {
    double real;
    int64_t integer;
    const char* text;
  } as;
} dunlin_micro_value;

// Both kinds of number fit all three numeric types, but an integer field takes only whole numbers.
// NaN and NULL mean that the value is missing, in a field of any type. Texts are UTF-8.
dunlin_micro_value dunlin_micro_number(double number);
dunlin_micro_value dunlin_micro_integer(int64_t integer);
dunlin_micro_value dunlin_micro_bool(bool truth);
dunlin_micro_value dunlin_micro_text(const char* text);

// Stores a reading of `config.streams[stream]` with the present time and one value for each field.
// The reading is durable when this returns DUNLIN_MICRO_OK. After DUNLIN_MICRO_FLASH_FAILED or a
// power cut, it is stored whole or not at all. A full ring drops its oldest sector, and the agent
// later declares the readings that no gateway got.
dunlin_micro_result dunlin_micro_append(dunlin_micro* agent, size_t stream,
                                        const dunlin_micro_value* values, size_t count);

// Tells the agent the milliseconds since 1970, from a real-time clock or GPS. Without that, the
// agent asks a gateway. Either way, the earlier readings since power-up get their times, too.
// Call it before the first append if you can, which saves flash and a message.
// Returns DUNLIN_MICRO_BAD_VALUE for a time outside the years 2024 to 2199.
dunlin_micro_result dunlin_micro_set_time(dunlin_micro* agent, uint64_t utc_ms);

// ---- for an MQTT client of your own ----

// The results of these two functions are valid until the next call for this agent.
// Returns the topic filter to subscribe to, or "" if the agent is not open.
const char* dunlin_micro_subscription(dunlin_micro* agent);
// Makes a retained last will for the next connection. It is optional, and tells gateways of a lost
// connection at once.
dunlin_micro_result dunlin_micro_will(dunlin_micro* agent, const char** topic,
                                      dunlin_micro_bytes* payload);

// Call it with true after each subscription, and with false when the connection ends.
void dunlin_micro_set_connected(dunlin_micro* agent, bool connected);

// Handles a whole MQTT message. `topic` needs no terminating zero. Ignores messages on other
// topics, and those of senders that the credentials do not name.
dunlin_micro_result dunlin_micro_receive(dunlin_micro* agent, const char* topic, size_t topic_size,
                                         const void* payload, size_t size);

// Publishes at most one message, and returns the milliseconds until the agent has more to do. Call
// it again then, and after any other call. Its errors appear in the status.
uint32_t dunlin_micro_poll(dunlin_micro* agent);

// ---- delivery ----

// Makes the next polls send all readings and ask for their acknowledgement, as after connecting.
void dunlin_micro_flush(dunlin_micro* agent);

typedef struct {
  uint64_t pending;  // readings from the oldest one that is neither acknowledged nor declared lost
  uint64_t lost;     // readings that this flash's agents have declared lost
  uint64_t utc_ms;   // the present time, or 0 if it is unknown
  bool confirmed;    // a gateway has answered on this connection
  bool settled;      // and it has acknowledged everything, so this is a good moment to sleep
  dunlin_micro_result error;  // of the last write, or else of the last poll that had work
} dunlin_micro_status;

dunlin_micro_status dunlin_micro_get_status(dunlin_micro* agent);

#ifdef __cplusplus
}
#endif
