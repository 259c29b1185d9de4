#include "common/api/sessions.h"

#include <gtest/gtest.h>

namespace dunlin::api {
namespace {

class SessionsTest : public testing::Test {
 protected:
  std::string sign_in(const Bytes& certificate) {
    return sessions_.open(sessions_.issue_ticket(certificate, now_), "gate", now_).value();
  }
  Bytes holder(const std::string& session) {
    return sessions_.certificate_of(session, "gate", now_);
  }

  Sessions sessions_;
  Instant now_{};
  const Bytes ada_{1}, bob_{2};
};

TEST_F(SessionsTest, ATicketWorksOnceAndForFiveMinutes) {
  const std::string ticket = sessions_.issue_ticket(ada_, now_);
  EXPECT_TRUE(holder(ticket).empty()) << "a ticket is no session";
  EXPECT_EQ(holder(sessions_.open(ticket, "gate", now_).value()), ada_);
  EXPECT_FALSE(sessions_.open(ticket, "gate", now_));
  EXPECT_FALSE(
      sessions_.open(sessions_.issue_ticket(ada_, now_), "gate", now_ + std::chrono::minutes(5)));
  EXPECT_FALSE(sessions_.open("", "gate", now_));
}

TEST_F(SessionsTest, ASessionIsLimitedToItsHostAndItsLifetime) {
  const std::string closed = sign_in(ada_), open = sign_in(bob_);
  sessions_.close(closed, "gate");
  EXPECT_TRUE(holder(closed).empty());
  EXPECT_EQ(holder(open), bob_);
  EXPECT_TRUE(sessions_.certificate_of(open, "other", now_).empty());
  now_ += std::chrono::hours(12);
  EXPECT_TRUE(holder(open).empty());
}

TEST_F(SessionsTest, AUserWithManySessionsSignsNobodyElseOut) {
  const std::string of_bob = sign_in(bob_), first = sign_in(ada_);
  now_ += std::chrono::seconds(1);
  for (std::size_t i = 0; i < Sessions::kPerCertificateMax; ++i)
    EXPECT_EQ(holder(sign_in(ada_)), ada_);
  EXPECT_TRUE(holder(first).empty());
  EXPECT_EQ(holder(of_bob), bob_);
}

}  // namespace
}  // namespace dunlin::api
