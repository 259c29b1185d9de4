// Keeps one connection with mutual TLS to the fleet's broker. No function waits for the network.
#pragma once

#include "dunlin_micro.h"

// Loads the key and the certificates, or halts the board. The credentials must stay in place.
void tls_start(const dunlin_micro_credentials* credentials);

// Begins to connect. Reads and writes then advance the handshake, and report any failure.
void tls_open(void);
void tls_close(void);

// Each returns the number of bytes that it has moved, or logs a failure and returns -1. After a
// write has returned 0, repeat it with the same arguments.
int tls_read(void* out, size_t size);
int tls_write(const void* data, size_t size);
