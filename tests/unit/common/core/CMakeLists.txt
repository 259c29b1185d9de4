# A program of its own, so that CI can build it with AddressSanitizer without the whole product.
dunlin_tests(core_tests
  CHECK short
  DEPS dunlin_simulation nlohmann_json::nlohmann_json rapidcheck rapidcheck_gtest)
