# A program of its own, so that a test of the core needs no build of the whole product.
dunlin_tests(core_tests
  CHECK short
  DEPS dunlin_simulation nlohmann_json::nlohmann_json rapidcheck rapidcheck_gtest)
