#include "common/web/api/auth/sessions.h"

#include <gtest/gtest.h>

namespace dunlin::api {
namespace {

class SessionsTest : public testing::Test {
 protected:
  std::string sign_in(const Identity& who) {
    return sessions_.open(sessions_.issue_ticket(who, now_), "gate", now_).value();
  }
  Identity holder(const std::string& session) { return sessions_.holder_of(session, "gate", now_); }

  Sessions sessions_;
  Instant now_{};
  const Identity ada_{.certificate = {1}}, bob_{.local_user = "bob@gate"}, nobody_{};
};

TEST_F(SessionsTest, ATicketWorksOnceAndForFiveMinutes) {
  const std::string ticket = sessions_.issue_ticket(ada_, now_);
  EXPECT_EQ(holder(ticket), nobody_) << "a ticket is no session";
  EXPECT_EQ(holder(sessions_.open(ticket, "gate", now_).value()), ada_);
  EXPECT_FALSE(sessions_.open(ticket, "gate", now_));
  EXPECT_FALSE(
      sessions_.open(sessions_.issue_ticket(ada_, now_), "gate", now_ + std::chrono::minutes(5)));
  EXPECT_FALSE(sessions_.open("", "gate", now_));
}

TEST_F(SessionsTest, ASessionIsLimitedToItsHostAndItsLifetime) {
  const std::string closed = sign_in(ada_), open = sign_in(bob_);
  sessions_.close(closed, "gate");
  EXPECT_EQ(holder(closed), nobody_);
  EXPECT_EQ(holder(open), bob_);
  EXPECT_EQ(sessions_.holder_of(open, "other", now_), nobody_);
  now_ += std::chrono::hours(12);
  EXPECT_EQ(holder(open), nobody_);
}

TEST_F(SessionsTest, AUserWithManySessionsSignsNobodyElseOut) {
  const std::string of_bob = sign_in(bob_), first = sign_in(ada_);
  now_ += std::chrono::seconds(1);
  for (std::size_t i = 0; i < Sessions::kPerIdentityMax; ++i)
    EXPECT_EQ(holder(sign_in(ada_)), ada_);
  EXPECT_EQ(holder(first), nobody_);
  EXPECT_EQ(holder(of_bob), bob_);
}

}  // namespace
}  // namespace dunlin::api
