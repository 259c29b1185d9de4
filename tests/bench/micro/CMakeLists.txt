find_package(benchmark REQUIRED)
dunlin_program(dunlin-bench-micro
  SOURCES append_bench.cc codec_bench.cc digest_bench.cc main.cc signature_bench.cc vector_bench.cc ../figures.cc
  DEPS dunlin::inputs dunlin::replication dunlin::security dunlin::storage dunlin_simulation benchmark::benchmark
       nlohmann_json::nlohmann_json)
# Clang objects to __COUNTER__ in the macro BENCHMARK.
target_compile_options(benchmark::benchmark INTERFACE "$<$<CXX_COMPILER_ID:Clang>:-Wno-c2y-extensions;-Wno-unknown-warning-option>")
