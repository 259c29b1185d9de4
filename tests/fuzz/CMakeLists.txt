# libFuzzer targets for the parsers of untrusted input. Only the preset `asan` builds them. Start
# them with ./run.
add_custom_target(fuzz_targets)

# dunlin_fuzz(NAME DEPS ... [SOURCES ...]): builds the program fuzz-NAME from NAME_fuzz.cc.
function(dunlin_fuzz name)
  cmake_parse_arguments(arg "" "" "SOURCES;DEPS" ${ARGN})
  dunlin_program(fuzz-${name} SOURCES ${name}_fuzz.cc main.cc ${arg_SOURCES} DEPS ${arg_DEPS})
  target_link_options(fuzz-${name} PRIVATE -fsanitize=fuzzer)
  add_dependencies(fuzz_targets fuzz-${name})
endfunction()

# The targets use only two parts of the simulation: its keys and its in-memory store.
set(light_keys ${PROJECT_SOURCE_DIR}/tests/simulation/keys.cc)
set(light_store ${PROJECT_SOURCE_DIR}/tests/simulation/store/memory_medium.cc)

dunlin_fuzz(answer DEPS dunlin::authority)
dunlin_fuzz(bundle DEPS dunlin::security)
dunlin_fuzz(certificate DEPS dunlin::security OpenSSL::Crypto)
dunlin_fuzz(change DEPS dunlin::table)
dunlin_fuzz(columns DEPS dunlin::codec)
dunlin_fuzz(config DEPS dunlin::inputs)
dunlin_fuzz(csv DEPS dunlin::inputs dunlin::replication)
dunlin_fuzz(desired DEPS dunlin::fleet)
dunlin_fuzz(engine_answer DEPS dunlin::outputs)
dunlin_fuzz(enrolment DEPS dunlin::authority nlohmann_json::nlohmann_json)
dunlin_fuzz(entry DEPS dunlin::codec)
dunlin_fuzz(envelope DEPS dunlin::replication)
dunlin_fuzz(etcd DEPS dunlin::gateway_consensus)
dunlin_fuzz(history_message DEPS dunlin::gateway_history)
dunlin_fuzz(http DEPS dunlin::http)
dunlin_fuzz(influxql DEPS dunlin::influxql)
dunlin_fuzz(import DEPS dunlin::import)
dunlin_fuzz(json DEPS dunlin::inputs dunlin::replication)
dunlin_fuzz(line_protocol DEPS dunlin::inputs dunlin::replication)
dunlin_fuzz(log_state DEPS dunlin::codec)
dunlin_fuzz(posted DEPS dunlin::api)
dunlin_fuzz(release DEPS dunlin::update)
dunlin_fuzz(replica SOURCES ${light_keys} ${light_store}
  DEPS dunlin::replication dunlin::security dunlin::storage)
dunlin_fuzz(request DEPS dunlin::security OpenSSL::Crypto)
dunlin_fuzz(rule DEPS dunlin::fleet dunlin::rule_engine)
dunlin_fuzz(segment SOURCES ${light_keys} DEPS dunlin::security dunlin::codec)
dunlin_fuzz(sensor DEPS dunlin::inputs dunlin::replication)
dunlin_fuzz(steps DEPS dunlin::inputs dunlin::replication)
dunlin_fuzz(time DEPS dunlin::inputs)
dunlin_fuzz(token DEPS dunlin::security)
dunlin_fuzz(topic DEPS dunlin::inputs dunlin::daemon)

dunlin_program(fuzz-seeds SOURCES seeds.cc
  DEPS dunlin::authority dunlin::codec dunlin::security nlohmann_json::nlohmann_json GTest::gtest)
target_compile_definitions(fuzz-seeds PRIVATE DUNLIN_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
add_dependencies(fuzz_targets fuzz-seeds)
dunlin_fuzz(write DEPS dunlin::api ZLIB::ZLIB)
