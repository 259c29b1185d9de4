// Gives the agent its flash, clock, random bytes and MQTT client.
#pragma once

#include "dunlin_micro.h"

// Prepares the pool of Mbed TLS and the random generator. Call it once, before anything else.
const dunlin_micro_port* port_start(void);

// Gives random bytes in the way that Mbed TLS expects, and returns 0 on success.
int port_random(void* unused, unsigned char* out, size_t size);

// Returns 32 random bits, or halts the board.
uint32_t port_random_number(void);

// Prints the high watermark of the pool of Mbed TLS, including its fragmentation.
void port_log_pool(void);
