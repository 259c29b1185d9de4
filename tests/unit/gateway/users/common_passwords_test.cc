#include "gateway/users/common_passwords.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

TEST(CommonPasswords, AreFoundInTheirUsualVariants) {
  for (const char* const each : {"password", "12345678", "987654321", "P@ssw0rd1", "iloveyou",
                                 "Summer2026!", "qwertyuiop", "adminadmin", "aaaaaaaaaaaa",
                                 "24121987", "dunlin123456", "Oyelaran1", "trustno1", "123456789a"})
    EXPECT_TRUE(is_common_password(each, "oyelaran")) << each;
}

TEST(CommonPasswords, LeaveWordsAndRandomTexts) {
  for (const char* const each : {"a dunlin probes the mud", "summer-kettle", "k7#Qm2xv",
                                 "830571946208", "tiger84917362", "пароль от теплицы"})
    EXPECT_FALSE(is_common_password(each, "oyelaran")) << each;
}

}  // namespace
}  // namespace dunlin::gateway
