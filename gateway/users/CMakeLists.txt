dunlin_library(gateway_users
  SOURCES accounts.cc common_passwords.cc feature.cc password_queue.cc
  DEPS dunlin::gateway_enrolment
  PRIVATE_DEPS nlohmann_json::nlohmann_json OpenSSL::Crypto)

# Turns Openwall's list of common passwords, which is in the public domain, into a string literal.
find_file(DUNLIN_PASSWORD_LIST password.lst PATHS /usr/share/john REQUIRED NO_CMAKE_FIND_ROOT_PATH)
file(STRINGS ${DUNLIN_PASSWORD_LIST} passwords REGEX "^[A-Za-z0-9]+$" LIMIT_COUNT 5000)
list(JOIN passwords "\\n" passwords)
string(TOLOWER "${passwords}" passwords)
file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/generated/gateway/users/password.lst.inc
  CONTENT "\"\\n${passwords}\"\n")
