dunlin_library(base
  SOURCES background_thread.cc bytes.cc file_descriptor.cc files.cc host_port.cc ids.cc local_user.cc problem.cc result.cc rows.cc sha256.cc stop_event.cc text.cc time_zone.cc utf8.cc wall_clock.cc
  PRIVATE_DEPS dunlin_mbedcrypto)
# Compiled alone, because it must set _TIME_BITS before the first system header.
set_source_files_properties(wall_clock.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
