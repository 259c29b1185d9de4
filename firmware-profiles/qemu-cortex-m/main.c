// Stores a made-up reading each second, with or without a connection, and delivers it to the fleet.
#include "board.h"
#include "dunlin_micro.h"
#include "ethernet.h"
#include "mqtt.h"
#include "port.h"

// `boot` and `number` identify a reading, so you can see that none is lost or doubled.
static const dunlin_micro_field fields[] = {
    {.name = "room", .type = DUNLIN_MICRO_TAG},
    {.name = "temperature", .type = DUNLIN_MICRO_DECIMAL, .decimals = 1, .unit = "°C"},
    {.name = "boot", .type = DUNLIN_MICRO_INTEGER},
    {.name = "number", .type = DUNLIN_MICRO_INTEGER},
};
static const dunlin_micro_stream air = {"air", fields, sizeof fields / sizeof *fields};
static dunlin_micro_credentials credentials;
static dunlin_micro agent;

static void require(dunlin_micro_result result) {
  if (result != DUNLIN_MICRO_OK) board_halt(dunlin_micro_explain(result));
}

static void take_reading(unsigned boot, unsigned number) {
  const dunlin_micro_value values[] = {
      dunlin_micro_text("cellar"),
      dunlin_micro_number(12 + 0.1 * (number % 20)),
      dunlin_micro_integer(boot),
      dunlin_micro_integer(number),
  };
  const dunlin_micro_result result = dunlin_micro_append(&agent, 0, values, air.field_count);
  if (result == DUNLIN_MICRO_OK) {
    board_log("stored reading %u of boot %u", number, boot);
  } else {
    board_log("cannot store a reading: %s", dunlin_micro_explain(result));
  }
}

static void log_health(void) {
  const dunlin_micro_status status = dunlin_micro_get_status(&agent);
  if (status.error) board_log("cannot send: %s", dunlin_micro_explain(status.error));
  if (status.lost) board_log("%u readings are lost", (unsigned)status.lost);
  board_log_stack();
  port_log_pool();
  ethernet_log_pools();
}

int main(void) {
  const dunlin_micro_config config = {
      .port = port_start(),
      .credentials = &credentials,
      .streams = &air,
      .stream_count = 1,
      .send_interval_s = 3,  // short for a demonstration; minutes save energy and bytes
      .receive_max = MQTT_RECEIVE_MAX,
  };
  require(dunlin_micro_read_credentials(board_credentials, sizeof board_credentials, &credentials));
  require(dunlin_micro_open(&agent, &config));
  ethernet_start();
  mqtt_start(&agent, &credentials);

  const unsigned boot = port_random_number();
  unsigned number = 0;
  uint64_t read_at = 0;
  for (;;) {
    if (board_clock_ms() >= read_at) {
      read_at = board_clock_ms() + 1000;
      take_reading(boot, ++number);
      if (number % 10 == 0) log_health();
    }
    const bool received = ethernet_poll();
    mqtt_poll();
    const uint32_t idle_ms = dunlin_micro_poll(&agent);
    if (!received && idle_ms > 0) board_idle();
  }
}
