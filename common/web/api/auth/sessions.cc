#include "common/web/api/auth/sessions.h"

#include "common/security/keys.h"

namespace dunlin::api {

namespace {

Hash hash_of(const std::string& secret, const std::string& host) {
  return sha256(as_bytes(host + '\n' + secret));
}

}  // namespace

// Stores a ticket or a session, and returns the random secret that identifies it.
std::string Sessions::add(Grants& grants, const std::string& host, Grant grant, Instant now) {
  std::erase_if(grants, [&](const auto& each) { return each.second.until <= now; });
  std::size_t held = 0;
  auto oldest = grants.end();
  for (auto it = grants.begin(); it != grants.end(); ++it) {
    if (it->second.holder != grant.holder) continue;
    if (held++ == 0 || it->second.until < oldest->second.until) oldest = it;
  }
  if (held >= kPerIdentityMax) grants.erase(oldest);
  Bytes random(24);
  security::random_bytes(random);
  std::string secret = to_hex(random);
  grants.emplace(hash_of(secret, host), std::move(grant));
  return secret;
}

std::string Sessions::issue_ticket(const Identity& holder, Instant now) {
  const std::lock_guard lock(mutex_);
  return add(tickets_, "", {holder, now + kTicketLifetime}, now);
}

std::optional<std::string> Sessions::open(const std::string& ticket, const std::string& host,
                                          Instant now) {
  const std::lock_guard lock(mutex_);
  const auto used = tickets_.extract(hash_of(ticket, ""));
  if (!used || used.mapped().until <= now) return std::nullopt;
  return add(sessions_, host, {used.mapped().holder, now + kSessionLifetime}, now);
}

Identity Sessions::holder_of(const std::string& session, const std::string& host,
                             Instant now) const {
  const std::lock_guard lock(mutex_);
  const auto found = sessions_.find(hash_of(session, host));
  return found == sessions_.end() || found->second.until <= now ? Identity() : found->second.holder;
}

void Sessions::close(const std::string& session, const std::string& host) {
  const std::lock_guard lock(mutex_);
  sessions_.erase(hash_of(session, host));
}

}  // namespace dunlin::api
