# Tests that boot device images in QEMU, with a real broker and a real gateway. They use the
# programs that ./package has left in build/tree.
add_library(dunlin_test_machine STATIC machine.cc)
target_link_libraries(dunlin_test_machine PUBLIC dunlin::image dunlin_test_fleet)
target_compile_definitions(dunlin_test_machine PRIVATE DUNLIN_SOURCE_DIR="${PROJECT_SOURCE_DIR}")

dunlin_tests(firmware_tests
  CHECK "long root alone preset=release after=tests/install/firmware/trees_test.sh
    packages=qemu-system-arm,qemu-system-x86,u-boot-qemu,ovmf,ocrad,faketime,openssl"
  DEPS dunlin_modbus dunlin_test_machine nlohmann_json::nlohmann_json)
if(TARGET firmware_tests)
  target_sources(firmware_tests PRIVATE firmware.cc)
  add_dependencies(firmware_tests dunlin dunlin-agent dunlin-gateway dunlin-supervisor)
endif()
