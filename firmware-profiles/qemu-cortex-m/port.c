#include "port.h"

#include <mbedtls/hmac_drbg.h>
#include <mbedtls/memory_buffer_alloc.h>
#include <string.h>

#include "board.h"
#include "mqtt.h"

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

static bool random_bytes(UNUSED void* context, void* out, size_t size) {
  return port_random(NULL, out, size) == 0;
}

static bool publish(UNUSED void* context, const char* topic, const void* payload, size_t size,
                    bool retain) {
  return mqtt_publish(topic, payload, size, retain);
}

static const dunlin_micro_port port = {
    .flash_size = FLASH_SIZE,
    .erase_size = SECTOR_SIZE,
    .program_size = 1,
    .read = flash_read,
    .program = flash_program,
    .erase = flash_erase,
    .clock_ms = clock_ms,
    .random = random_bytes,
    .publish = publish,
};

static _Alignas(8) uint8_t pool[22 * 1024];
static mbedtls_hmac_drbg_context generator;

static int entropy(UNUSED void* context, unsigned char* out, size_t size) {
  return board_entropy(out, size) ? 0 : -1;
}

const dunlin_micro_port* port_start(void) {
  mbedtls_memory_buffer_alloc_init(pool, sizeof pool);
  memset(pool + 64, BOARD_UNUSED_BYTE, sizeof pool - 64);  // spares the allocator's first header
  mbedtls_hmac_drbg_init(&generator);
  const mbedtls_md_info_t* sha256 = mbedtls_md_info_from_type(MBEDTLS_MD_SHA256);
  if (mbedtls_hmac_drbg_seed(&generator, sha256, entropy, NULL, NULL, 0)) board_halt("no entropy");
  return &port;
}

int port_random(UNUSED void* unused, unsigned char* out, size_t size) {
  return mbedtls_hmac_drbg_random(&generator, out, size);
}

uint32_t port_random_number(void) {
  uint32_t number;
  if (!random_bytes(NULL, &number, sizeof number)) board_halt("no entropy");
  return number;
}

void port_log_pool(void) {
  size_t used = sizeof pool;
  while (pool[used - 1] == BOARD_UNUSED_BYTE) --used;
  board_log("memory: pool of Mbed TLS %u of %u", used, sizeof pool);
}
