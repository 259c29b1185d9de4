// Connects an agent to its broker with MQTT 3.1.1 and QoS 0. lwIP's client does not serve, because
// it cannot send a binary will.
#pragma once

#include "dunlin_micro.h"

// Bytes of the largest payload that is sure to reach the agent. The client skips larger packets.
enum { MQTT_RECEIVE_MAX = 1024 };

// Both arguments must stay in place, and the agent must be open.
void mqtt_start(dunlin_micro* agent, const dunlin_micro_credentials* credentials);

// Connects, subscribes, pings, passes messages to the agent, and reconnects with back-off. Never
// waits for the network.
void mqtt_poll(void);

// Copies a message. Returns false without a connection, or while the previous packet is unsent.
bool mqtt_publish(const char* topic, const void* payload, size_t size, bool retain);
