find_package(benchmark REQUIRED)
dunlin_program(dunlin-bench-micro
  SOURCES append_bench.cc codec_bench.cc digest_bench.cc main.cc signature_bench.cc vector_bench.cc ../figures.cc
  DEPS dunlin::inputs dunlin::replication dunlin::security dunlin::storage dunlin_simulation benchmark::benchmark
       nlohmann_json::nlohmann_json)
