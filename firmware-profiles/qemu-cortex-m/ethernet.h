// Runs lwIP on the board's LAN9118, without interrupts. Assumes that the cable is plugged in.
#pragma once

#include <stdbool.h>

// Starts the controller, lwIP and DHCP.
void ethernet_start(void);

// Runs lwIP's timers, and handles at most one frame. Returns whether there was one.
bool ethernet_poll(void);

bool ethernet_has_address(void);

// Prints the high watermarks of lwIP's pools.
void ethernet_log_pools(void);
