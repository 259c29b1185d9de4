#pragma once

#include "gateway/rules/alerts.h"
#include "gateway/rules/channel_store.h"

namespace dunlin::gateway {

// Puts the channels of the store to work, and adds the routes below /v1/channels. The context must
// keep `alerts`.
void serve_channels(Context& context, Alerts& alerts, ChannelStore store);

}  // namespace dunlin::gateway
