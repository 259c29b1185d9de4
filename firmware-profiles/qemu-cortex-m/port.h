// Gives examples/micro/thermometer.c its flash, clock and byte stream.
#pragma once

#include <unistd.h>  // port.c defines usleep(), which also runs the network

#include "dunlin_micro_client.h"

// The partition with the file of `dunlin device add --micro`.
extern const uint8_t credentials_file[4096];

extern const dunlin_micro_port port;

// Starts the pool of Mbed TLS and the network. Call it once, before anything else.
const dunlin_micro_transport* port_start(void);
