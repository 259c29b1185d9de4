#pragma once

#include <functional>

#include "common/feature/context.h"

namespace dunlin::feature {

// The gateway's feature `backup` keeps this part in the context.
struct CredentialBackups {
  std::function<void(bool waits)> update;
};

// These functions bring saved changes of users, tokens, channels and members to the nightly
// backups. They do nothing on an agent. The status reports a failure. Any thread may call them.

// Returns at once.
inline void update_backups_soon(const Context& context) {
  if (const CredentialBackups* const part = context.find<CredentialBackups>()) part->update(false);
}
// Waits up to 15 s, so that no crash and restore can undo a revocation that a client was told of.
inline void update_backups_now(const Context& context) {
  if (const CredentialBackups* const part = context.find<CredentialBackups>()) part->update(true);
}

}  // namespace dunlin::feature
