// The smallest firmware: it stores one reading, and has no connection.
#include "board.h"
#include "dunlin_micro.h"
#include "port.h"

static const dunlin_micro_field fields[] = {
    {.name = "bed", .type = DUNLIN_MICRO_TAG},
    {.name = "moisture", .type = DUNLIN_MICRO_DECIMAL, .decimals = 1, .unit = "%"}};
static const dunlin_micro_stream soil = {"soil", fields, 2};
static dunlin_micro_credentials credentials;
static dunlin_micro agent;

int main(void) {
  const dunlin_micro_config config = {.port = port_start(),
                                      .credentials = &credentials,
                                      .streams = &soil,
                                      .stream_count = 1,
                                      .send_interval_s = 600};
  const dunlin_micro_value values[] = {dunlin_micro_text("roses"), dunlin_micro_number(31.5)};
  dunlin_micro_result error = dunlin_micro_read_credentials(board_credentials, 4096, &credentials);
  if (!error) error = dunlin_micro_open(&agent, &config);
  if (!error) error = dunlin_micro_append(&agent, 0, values, 2);
  if (error) board_log("%s", dunlin_micro_explain(error));
  return error;
}
