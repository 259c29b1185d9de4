// Stores a made-up reading each second, online or not, and delivers it to the fleet.
#include <dunlin_micro_client.h>
#include <stdio.h>

#ifndef __linux__
#include "port.h"  // a board's own version of the next part
#else
#include <fcntl.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static uint8_t credentials_file[4096];
static int flash;

static bool flash_read(void* context, uint32_t address, void* out, size_t size) {
  return pread(flash, out, size, address) == (ssize_t)size;
}
static bool flash_program(void* context, uint32_t address, const void* data, size_t size) {
  return pwrite(flash, data, size, address) == (ssize_t)size;
}
static bool flash_erase(void* context, uint32_t address) {
  uint8_t sector[4096];
  return flash_program(context, address, memset(sector, 0xff, sizeof sector), sizeof sector);
}
static uint64_t clock_ms(void* context) {
  struct timespec now;
  clock_gettime(CLOCK_BOOTTIME, &now);
  return now.tv_sec * 1000ULL + now.tv_nsec / 1000000;
}
static const dunlin_micro_port port = {.flash_size = 1024 * 1024,
                                       .erase_size = 4096,
                                       .program_size = 1,
                                       .read = flash_read,
                                       .program = flash_program,
                                       .erase = flash_erase,
                                       .clock_ms = clock_ms};

static const dunlin_micro_transport* port_start(void) {
  const int file = open("board.credentials", O_RDONLY);
  if (file < 0 || read(file, credentials_file, 4096) < 0) perror("board.credentials");
  flash = open("board.flash", O_RDWR | O_CREAT | O_DSYNC, 0600);
  if (flash < 0 || ftruncate(flash, port.flash_size) < 0) perror("board.flash");
  return dunlin_micro_sockets();
}
#endif

static const dunlin_micro_field fields[] = {
    {.name = "room", .type = DUNLIN_MICRO_TAG},
    {.name = "temperature", .type = DUNLIN_MICRO_DECIMAL, .decimals = 1, .unit = "°C"},
    {.name = "number", .type = DUNLIN_MICRO_INTEGER}};
static const dunlin_micro_stream air = {"air", fields, 3};
static dunlin_micro_credentials credentials;
static const dunlin_micro_config config = {&port, &credentials, &air, 1, .send_interval_s = 3};
static dunlin_micro agent;
static dunlin_micro_client client;

int main(void) {
  const dunlin_micro_transport* transport = port_start();
  dunlin_micro_result error = dunlin_micro_read_credentials(credentials_file, 4096, &credentials);
  if (!error) error = dunlin_micro_open(&agent, &config);
  if (!error) error = dunlin_micro_client_open(&client, &agent, transport, 0);
  if (error) {
    printf("cannot start: %s\n", dunlin_micro_explain(error));
    return 1;
  }

  for (unsigned number = 1;; ++number) {
    const dunlin_micro_value values[] = {dunlin_micro_text("cellar"),
                                         dunlin_micro_number(12 + 0.1 * (number % 20)),
                                         dunlin_micro_integer(number)};
    error = dunlin_micro_append(&agent, 0, values, 3);
    printf("reading %u: %s; %s\n", number, dunlin_micro_explain(error),
           dunlin_micro_client_explain(&client));

    const uint64_t next = port.clock_ms(NULL) + 1000;
    while (port.clock_ms(NULL) < next) usleep(1000 * dunlin_micro_client_poll(&client));
  }
}
