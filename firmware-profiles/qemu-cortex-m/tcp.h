#pragma once

#include "dunlin_micro_client.h"

// One TCP connection on lwIP's raw API, because lwIP has sockets only with an operating system.
extern const dunlin_micro_transport tcp_transport;
