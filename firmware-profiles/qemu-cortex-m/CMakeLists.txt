# Builds examples/micro for the board. This is a project of its own, as any firmware would be.
# -DSOURCES=FOLDER names lwIP and Mbed TLS, as the script `sources` unpacks them.
cmake_minimum_required(VERSION 3.25...4.4)
set(CMAKE_SYSTEM_NAME Generic)
set(CMAKE_C_COMPILER arm-none-eabi-gcc)
set(CMAKE_C_FLAGS "-mcpu=cortex-m3 -mthumb --specs=nano.specs -Os -g -ffunction-sections -fdata-sections")
set(CMAKE_TRY_COMPILE_TARGET_TYPE STATIC_LIBRARY)
project(board C)

file(GLOB files ${SOURCES}/mbedtls/library/*.c)
add_library(mbedtls STATIC ${files})
target_include_directories(mbedtls PUBLIC . config ${SOURCES}/mbedtls/include)
target_compile_definitions(mbedtls PUBLIC MBEDTLS_CONFIG_FILE="mbedtls_options.h")

file(GLOB files ${SOURCES}/lwip/src/core/*.c ${SOURCES}/lwip/src/core/ipv4/*.c)
add_library(lwip STATIC ${files} ${SOURCES}/lwip/src/netif/ethernet.c)
target_include_directories(lwip PUBLIC . config ${SOURCES}/lwip/src/include)

# A test computes the library's stack from the call graph.
add_compile_options(-Wall -Wextra -Wshadow -Werror -fcallgraph-info=su)
add_subdirectory(../../agent/micro dunlin)

add_executable(thermometer.elf ../../examples/micro/thermometer.c board.c ethernet.c port.c tcp.c)
target_compile_options(thermometer.elf PRIVATE -fno-builtin-printf)
target_link_libraries(thermometer.elf dunlin::micro_client lwip)
# Nothing defines _sbrk, so a call of malloc fails to link.
target_link_options(thermometer.elf PRIVATE -nostartfiles -T${PROJECT_SOURCE_DIR}/board.ld -Wl,--gc-sections)
set_target_properties(thermometer.elf PROPERTIES LINK_DEPENDS ${PROJECT_SOURCE_DIR}/board.ld)
