# Bundles the console, and turns its files into lists of bytes that files.cc includes.
find_program(DUNLIN_ESBUILD esbuild REQUIRED NO_CMAKE_FIND_ROOT_PATH)
find_path(DUNLIN_DYGRAPHS src/dygraph.js PATHS /usr/share/javascript/dygraphs REQUIRED)

set(out ${CMAKE_BINARY_DIR}/generated/gateway/console)
file(MAKE_DIRECTORY ${out})
file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.ts *.css *.json)
add_custom_command(OUTPUT ${out}/console.js ${out}/console.css
  COMMAND ${DUNLIN_ESBUILD} ${CMAKE_CURRENT_SOURCE_DIR}/main.ts --bundle --minify --target=es2021
    --alias:dygraphs=${DUNLIN_DYGRAPHS}/src/dygraph.js --log-level=warning --outfile=${out}/console.js
  DEPENDS ${sources} VERBATIM)

foreach(file ${out}/console.js ${out}/console.css
    ${CMAKE_CURRENT_SOURCE_DIR}/index.html ${CMAKE_CURRENT_SOURCE_DIR}/icon.svg)
  cmake_path(GET file FILENAME name)
  add_custom_command(OUTPUT ${out}/${name}.inc
    COMMAND gzip -9nc ${file} > ${out}/${name}.gz
    COMMAND od -An -v -tu1 ${out}/${name}.gz | sed -E "s/[0-9]+/&,/g" > ${out}/${name}.inc
    DEPENDS ${file} VERBATIM)
  list(APPEND lists ${out}/${name}.inc)
endforeach()
add_custom_target(console_files DEPENDS ${lists})

dunlin_library(gateway_console
  SOURCES device_list.cc event_stream.cc feature.cc files.cc panels.cc
  DEPS dunlin::gateway_manage
  PRIVATE_DEPS dunlin::query_views nlohmann_json::nlohmann_json)
add_dependencies(dunlin_gateway_console console_files)
# Compiled alone, so that a change of the console takes seconds to build.
set_source_files_properties(files.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
