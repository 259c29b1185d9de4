#pragma once

namespace dunlin {

// The reason of a disconnect after the broker has refused a subscription.
inline constexpr const char* kSubscriptionRefused = "subscription_refused";

}  // namespace dunlin
