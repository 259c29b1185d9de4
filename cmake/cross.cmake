# The toolchain file for another processor. ./package sets DUNLIN_ARCHITECTURE to Debian's name for it.
list(APPEND CMAKE_TRY_COMPILE_PLATFORM_VARIABLES DUNLIN_ARCHITECTURE)
execute_process(COMMAND dpkg-architecture -A ${DUNLIN_ARCHITECTURE} -q DEB_TARGET_MULTIARCH
  OUTPUT_VARIABLE triplet OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)

set(CMAKE_SYSTEM_NAME Linux)
string(REGEX MATCH "^[^-]*" CMAKE_SYSTEM_PROCESSOR ${triplet})
set(CMAKE_C_COMPILER ${triplet}-gcc)
set(CMAKE_CXX_COMPILER ${triplet}-g++)
set(CMAKE_INSTALL_LIBDIR lib/${triplet} CACHE PATH "Where libraries are installed")

# Takes libraries and headers only from the sysroot, and programs from the host.
cmake_path(SET CMAKE_SYSROOT NORMALIZE ${CMAKE_CURRENT_LIST_DIR}/../build/sysroot/${DUNLIN_ARCHITECTURE})
set(CMAKE_LIBRARY_ARCHITECTURE ${triplet})
set(CMAKE_FIND_ROOT_PATH ${CMAKE_SYSROOT})
set(CMAKE_FIND_ROOT_PATH_MODE_PROGRAM NEVER)
set(CMAKE_FIND_ROOT_PATH_MODE_LIBRARY ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_INCLUDE ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_PACKAGE ONLY)

# QEMU's default for arm64 has extensions that boards lack, and that slow programs down several times.
set(emulated_aarch64 -cpu cortex-a53)
# Scripts read this variable from the cache.
set(CMAKE_CROSSCOMPILING_EMULATOR
  qemu-${CMAKE_SYSTEM_PROCESSOR}-static ${emulated_${CMAKE_SYSTEM_PROCESSOR}} -L ${CMAKE_SYSROOT}
  CACHE STRING "How programs run here")
