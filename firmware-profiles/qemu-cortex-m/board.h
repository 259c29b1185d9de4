// Drives Arm's MPS2 board with a Cortex-M3 (AN385), as QEMU emulates it.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Fills unused memory, so that its high watermark can be found.
enum { BOARD_UNUSED_BYTE = 0xa5 };

// Prints the reason and ends QEMU. A real board would restart.
__attribute__((noreturn)) void board_halt(const char* reason);

// Returns the milliseconds since power-up. Call it at least every 49 days.
uint64_t board_clock_ms(void);

// Stops the processor for up to 10 ms.
void board_idle(void);

// Reads the host's /dev/urandom, because this board has no source of entropy. THIS WORKS ONLY IN
// QEMU. A real board needs a hardware generator: predictable bytes break TLS.
bool board_entropy(void* out, size_t size);

// Returns 32 random bits, or halts the board.
uint32_t board_random_number(void);

// Prints the high watermark of the stack.
void board_log_stack(void);
