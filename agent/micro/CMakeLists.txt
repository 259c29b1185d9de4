# Any project can take this folder with add_subdirectory. It builds only the targets that it links:
#   dunlin::micro          the agent
#   dunlin::micro_client   adds MQTT, TLS and reconnecting
#   dunlin::micro_sockets  adds the transport for BSD sockets
# DUNLIN_MICRO_LIBRARIES names the targets that provide Mbed TLS and the system's headers. Without
# it, we take the project's target `mbedtls`, or else an installed Mbed TLS.
cmake_minimum_required(VERSION 3.16...4.4)

# A project in C has named its processor only for C. We need no C++ library, so C can link us.
if(NOT CMAKE_CXX_COMPILER_LOADED)
  if(CMAKE_CROSSCOMPILING AND NOT CMAKE_CXX_COMPILER)
    set(CMAKE_CXX_COMPILER ${CMAKE_C_COMPILER})
    set(CMAKE_CXX_COMPILER_TARGET ${CMAKE_C_COMPILER_TARGET})
  endif()
  set(CMAKE_TRY_COMPILE_TARGET_TYPE STATIC_LIBRARY)
  enable_language(CXX)
  if(NOT CMAKE_CXX_FLAGS)
    string(REGEX REPLACE " -(std=|W)[^ ]*" "" CMAKE_CXX_FLAGS " ${CMAKE_C_FLAGS}")
  endif()
endif()

if(NOT DUNLIN_MICRO_LIBRARIES AND TARGET mbedtls)
  set(DUNLIN_MICRO_LIBRARIES mbedtls)
elseif(NOT DUNLIN_MICRO_LIBRARIES)
  find_path(DUNLIN_MICRO_PSA_HEADERS psa/crypto.h)
  if(NOT DUNLIN_MICRO_PSA_HEADERS)
    message(FATAL_ERROR "Install Mbed TLS, or name its targets in DUNLIN_MICRO_LIBRARIES.")
  endif()
  include_directories(SYSTEM ${DUNLIN_MICRO_PSA_HEADERS})
  foreach(name mbedtls mbedx509 mbedcrypto)
    find_library(DUNLIN_MICRO_${name} ${name})
    list(APPEND DUNLIN_MICRO_LIBRARIES ${DUNLIN_MICRO_${name}})
  endforeach()
endif()

set(CMAKE_CXX_STANDARD 17)
set(CMAKE_UNITY_BUILD OFF)  # lets a program replace signature.cc
add_compile_options(-fno-exceptions -fno-rtti)

add_library(dunlin_micro STATIC EXCLUDE_FROM_ALL
  cbor_io.cc control_log.cc dunlin_micro.cc flash_ring.cc flash_store.cc gateway_session.cc
  hash_chain.cc mqtt_messages.cc reading_batch.cc signature.cc stream_values.cc)
target_include_directories(dunlin_micro PUBLIC .)
target_link_libraries(dunlin_micro PUBLIC ${DUNLIN_MICRO_LIBRARIES})

add_library(dunlin_micro_client STATIC EXCLUDE_FROM_ALL
  client/broker_session.cc client/dunlin_micro_client.cc client/tls_transport.cc)
target_link_libraries(dunlin_micro_client PUBLIC dunlin_micro)

add_library(dunlin_micro_sockets STATIC EXCLUDE_FROM_ALL client/socket_transport.cc)
target_link_libraries(dunlin_micro_sockets PUBLIC dunlin_micro_client $<$<PLATFORM_ID:Linux>:pthread>)

foreach(name micro micro_client micro_sockets)
  add_library(dunlin::${name} ALIAS dunlin_${name})
endforeach()
