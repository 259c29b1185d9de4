// Connects lwIP to the board.
#pragma once

#include "firmware-profiles/qemu-cortex-m/board.h"
#include "firmware-profiles/qemu-cortex-m/port.h"

#define LWIP_PLATFORM_ASSERT(message) board_halt(message)
#define LWIP_RAND() port_random_number()
#define LWIP_HOOK_TCP_ISN(...) port_random_number()
