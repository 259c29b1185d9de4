#include "port.h"

#include <mbedtls/memory_buffer_alloc.h>
#include <psa/crypto.h>
#include <stdio.h>
#include <string.h>

#include "board.h"
#include "ethernet.h"
#include "tcp.h"

#define UNUSED __attribute__((unused))

// The board has no NOR flash, so three functions imitate one in memory that QEMU maps to a file.
// They write byte by byte, so killing QEMU can tear a write or an erase.
enum { FLASH_SIZE = 1024 * 1024, SECTOR_SIZE = 4096 };
extern volatile uint8_t board_log_flash[FLASH_SIZE];

static bool flash_read(UNUSED void* context, uint32_t address, void* out, size_t size) {
  for (size_t i = 0; i < size; ++i) ((uint8_t*)out)[i] = board_log_flash[address + i];
  return true;
}

static bool flash_program(UNUSED void* context, uint32_t address, const void* data, size_t size) {
  for (size_t i = 0; i < size; ++i) board_log_flash[address + i] &= ((const uint8_t*)data)[i];
  return true;
}

static bool flash_erase(UNUSED void* context, uint32_t address) {
  for (size_t i = 0; i < SECTOR_SIZE; ++i) board_log_flash[address + i] = 0xff;
  return true;
}

static uint64_t clock_ms(UNUSED void* context) {
  return board_clock_ms();
}

const dunlin_micro_port port = {
    .flash_size = FLASH_SIZE,
    .erase_size = SECTOR_SIZE,
    .program_size = 1,
    .read = flash_read,
    .program = flash_program,
    .erase = flash_erase,
    .clock_ms = clock_ms,
};

static _Alignas(8) uint8_t pool[22 * 1024];

// PSA Crypto takes its random bytes from here.
psa_status_t mbedtls_psa_external_get_random(UNUSED mbedtls_psa_external_random_context_t* context,
                                             uint8_t* out, size_t size, size_t* given) {
  *given = size;
  return board_entropy(out, size) ? PSA_SUCCESS : PSA_ERROR_INSUFFICIENT_ENTROPY;
}

const dunlin_micro_transport* port_start(void) {
  mbedtls_memory_buffer_alloc_init(pool, sizeof pool);
  memset(pool + 64, BOARD_UNUSED_BYTE, sizeof pool - 64);  // spares the allocator's first header
  ethernet_start();
  return &tcp_transport;
}

// Prints high watermarks. That of the pool includes its fragmentation.
static void log_memory(void) {
  size_t used = sizeof pool;
  while (pool[used - 1] == BOARD_UNUSED_BYTE) --used;
  printf("memory: pool of Mbed TLS %u of %u\n", used, sizeof pool);
  board_log_stack();
  ethernet_log_pools();
}

// Returns early when a frame arrives.
int usleep(useconds_t microseconds) {
  static uint64_t log_at = 10000;
  const uint64_t now = board_clock_ms();
  if (now >= log_at) {
    log_at = now + 10000;
    log_memory();
  }
  while (!ethernet_poll() && board_clock_ms() < now + microseconds / 1000) board_idle();
  return 0;
}
