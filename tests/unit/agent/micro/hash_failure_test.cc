// Lets hashes fail, as they do in Mbed TLS 3.6 when its heap is full.
#include <psa/crypto.h>

#include "tests/unit/agent/micro/rig.h"

static int hashes_until_failure = -1;

extern "C" psa_status_t __real_psa_hash_setup(psa_hash_operation_t*, psa_algorithm_t);
extern "C" psa_status_t __wrap_psa_hash_setup(psa_hash_operation_t* operation,
                                              psa_algorithm_t kind) {
  if (hashes_until_failure >= 0 && hashes_until_failure-- == 0)
    return PSA_ERROR_INSUFFICIENT_MEMORY;
  return __real_psa_hash_setup(operation, kind);
}

namespace dunlin::test {
namespace {

TEST(MicroHashFailure, NoSingleFailureLosesAReadingOrBeginsAnEpoch) {
  const auto with_retry = [](auto call) {
    const dunlin_micro_result first = call();
    EXPECT_EQ(first == DUNLIN_MICRO_CRYPTO_FAILED ? call() : first, DUNLIN_MICRO_OK);
  };
  int failing = 0;
  for (bool reached = true; reached && !HasFailure(); ++failing) {
    SCOPED_TRACE(failing);
    MicroRig rig;
    hashes_until_failure = failing;
    with_retry([&] { return rig.install_credentials(); });
    for (size_t boot = 0; boot < 3; ++boot) {
      with_retry([&] { return rig.boot(); });
      for (int i = 0; i < 2; ++i) with_retry([&] { return rig.append(boot % 2); });
      const char* topic = nullptr;
      dunlin_micro_bytes will;
      with_retry([&] { return dunlin_micro_will(rig.agent(), &topic, &will); });
      if (boot > 0) rig.deliver();
    }
    reached = std::exchange(hashes_until_failure, -1) < 0;
    EXPECT_EQ(rig.audit().arrived, 6U);
    EXPECT_EQ(rig.gateway.epochs.size(), 1U);
  }
  EXPECT_GT(failing, 100);
}

}  // namespace
}  // namespace dunlin::test
