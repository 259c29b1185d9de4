// Connects lwIP to the board.
#pragma once

#include "board.h"

#define LWIP_PLATFORM_ASSERT(message) board_halt(message)
#define LWIP_RAND() board_random_number()
#define LWIP_HOOK_TCP_ISN(...) board_random_number()
