// Prints the microseconds of a get and of an append in C++. calls.py makes the same calls.
#include <cstdio>

#include "dunlin/database.h"

namespace {

constexpr int kCalls = 100'000, kKeys = 100;

dunlin::Result<void> measure(const std::function<dunlin::Result<void>(int)>& call) {
  const auto began = std::chrono::steady_clock::now();
  for (int n = 0; n < kCalls; ++n) DUNLIN_TRY(call(n));
  const std::chrono::duration<double, std::micro> took = std::chrono::steady_clock::now() - began;
  std::printf("%f\n", took.count() / kCalls);
  return {};
}

dunlin::Result<void> run() {
  DUNLIN_ASSIGN(dunlin::Database db, dunlin::Database::temporary());
  for (int n = 0; n < kKeys; ++n) DUNLIN_TRY(db.put("valve/" + std::to_string(n), "open"));
  DUNLIN_TRY(measure([&](int n) -> dunlin::Result<void> {
    DUNLIN_TRY(db.get("valve/" + std::to_string(n % kKeys)));
    return {};
  }));
  return measure([&](int n) {
    return db.append("air", {{"temperature", 20 + n % 50 * 0.1}}, {{"room", "kitchen"}});
  });
}

}  // namespace

int main() {
  const dunlin::Result<void> done = run();
  if (!done.ok()) std::fprintf(stderr, "%s\n", done.error().message().c_str());
  return done.ok() ? 0 : 1;
}
