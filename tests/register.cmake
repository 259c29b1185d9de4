# Registers each file tests/**/*_test.{cc,py,sh,mjs} with CTest, under its path.
#
# A test says what it needs in comment lines of its own file, at most one for each length:
#
#   check: LENGTH [WORD...] [-- ARGUMENT...]
#   check:   an indented line continues the one above
#
#   LENGTH          short (./check runs it), medium (CI runs it, too) or long (runs on request)
#   root            only root can run the test
#   alone           no other test may run beside it; a long script always runs alone
#   background      the script compiles for minutes, under `nice`. It starts first and in turns with
#                   its like, so that it gets the processor while the other tests wait
#   packages=A,B    Debian packages; conda:NAME comes from conda-forge, if micromamba is installed
#   targets=A,B     CMake targets; a script that names none gets `shipped`, and `targets=` nothing
#   preset=NAME     the test uses the programs of that build
#   after=PATH      that test prepares this one
#   NAME=VALUE      a default for a variable of the environment
#
# A script gets the arguments, and runs in the root of the checkout. DUNLIN_BIN names the folder of
# the programs. The exit code 77 skips the test, after a line "skipped: REASON".
#
# A file in C++ needs no such line, because dunlin_tests() has one for its folder. Its own lines add
# to the folder's needs, and their arguments are patterns of GoogleTest. The tests that match move
# to the line's length. If the line sets a variable, they run at both lengths.
#
# The needs become labels, from which ./check learns what to install and to build.

set(lengths short medium long)
set(short_seconds 600)
set(medium_seconds 1800)
set(long_seconds 21600)
file(GLOB_RECURSE test_files CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}
  *_test.cc *_test.py *_test.sh *_test.mjs)
set_property(GLOBAL PROPERTY unregistered_tests ${test_files})

# take_tests(VARIABLE REGEX) sets VARIABLE to the matching files that nobody has taken yet.
function(take_tests variable regex)
  get_property(taken GLOBAL PROPERTY unregistered_tests)
  set(rest ${taken})
  list(FILTER taken INCLUDE REGEX ${regex})
  list(FILTER rest EXCLUDE REGEX ${regex})
  set_property(GLOBAL PROPERTY unregistered_tests ${rest})
  set(${variable} ${taken} PARENT_SCOPE)
endfunction()

# read_check_lines(PATH) sets `lines` to the texts after "check: ".
macro(read_check_lines path)
  set(start "^(#|//) check: ")
  file(STRINGS ${PROJECT_SOURCE_DIR}/${path} lines REGEX ${start})
  list(TRANSFORM lines REPLACE ${start} "")
  string(REPLACE "; " " " lines "${lines}")
endmacro()

# parse_check_line(PATH LINE) sets `length`, `defaults` and `arguments`, and a variable for each word.
# The lists `packages` and `targets` grow, and the other words replace earlier values.
macro(parse_check_line path line)
  separate_arguments(arguments UNIX_COMMAND "${line}")
  list(POP_FRONT arguments length)
  if(NOT length IN_LIST lengths)
    message(FATAL_ERROR "${path}: a `check:` line begins with short, medium or long")
  endif()
  set(defaults "")
  while(NOT "${arguments}" STREQUAL "")
    list(POP_FRONT arguments word)
    if(word STREQUAL "--")
      break()
    elseif(word MATCHES "^(root|alone|background)$")
      set(${word} TRUE)
    elseif(word MATCHES "^(preset|after)=(.+)")
      set(${CMAKE_MATCH_1} ${CMAKE_MATCH_2})
    elseif(word MATCHES "^(packages|targets)=(.*)")
      string(REPLACE "," ";" items "${CMAKE_MATCH_2}")
      list(APPEND ${CMAKE_MATCH_1} ${items})
    elseif(word MATCHES "^[A-Z_]+=")
      list(APPEND defaults ${word})
    else()
      message(FATAL_ERROR "${path}: unknown word `${word}`; tests/register.cmake lists them")
    endif()
  endwhile()
  set(bin ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  if(preset)
    set(bin ${PROJECT_SOURCE_DIR}/build/${preset}/bin)
  endif()
endmacro()

# add_parsed_test(PATH PROCESSORS COMMAND...) registers the line that was parsed last. The first test
# of a file has the file's path as its name, and the others have "PATH (LENGTH)".
function(add_parsed_test path processors)
  set(name ${path})
  if(TEST ${name})
    set(name "${path} (${length})")
  endif()
  set(launcher "")
  foreach(default ${defaults})
    string(REGEX REPLACE "^([^=]*)=(.*)" "export \\1=\${\\1:-\\2} && exec \"$@\"" script ${default})
    list(APPEND launcher sh -c "${script}" sh)
  endforeach()
  add_test(NAME ${name} COMMAND ${launcher} ${ARGN} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})

  list(TRANSFORM packages PREPEND "package=")
  list(TRANSFORM targets PREPEND "target=${preset}/")
  set(labels ${length} ${packages} ${targets})
  if(root)
    list(APPEND labels root)
  endif()
  if(background)
    set_tests_properties(${name} PROPERTIES COST 100000 RESOURCE_LOCK background)
    set(processors 1)
    set(length long)  # for the timeout
  endif()
  # Tests must not depend on this machine's NTP, uptime and zone. Those of clocks override this.
  set(environment DUNLIN_TRUST_CLOCK=1 DUNLIN_BIN=${bin} LC_ALL=C.UTF-8 TZ=UTC
    PYTHONPATH=${PROJECT_SOURCE_DIR}:${bin}/../python PYTHONDONTWRITEBYTECODE=1)
  set_tests_properties(${name} PROPERTIES LABELS "${labels}" TIMEOUT ${${length}_seconds}
    SKIP_RETURN_CODE 77 PROCESSORS ${processors} RUN_SERIAL "${alone}" ENVIRONMENT "${environment}"
    ENVIRONMENT_MODIFICATION "PATH=path_list_append:/usr/sbin:/sbin:${PROJECT_SOURCE_DIR}/build/conda/bin"
    FIXTURES_SETUP ${name} FIXTURES_REQUIRED "${after}")
endfunction()

function(add_script_test path line)
  parse_check_line(${path} "${line}")
  if(NOT line MATCHES " targets=")
    set(targets shipped)
  endif()
  if(length STREQUAL "long")
    set(alone TRUE)
  endif()
  if(path MATCHES "\\.py$")
    list(APPEND packages python3-pytest)
    set(command /usr/bin/python3 -m pytest ${path})  # only Debian's Python sees Debian's modules
  elseif(path MATCHES "\\.mjs$")
    list(APPEND packages chromium libnss3-tools)
    set(command ${PROJECT_SOURCE_DIR}/tests/browser/run ${path})
  else()
    set(command ${PROJECT_SOURCE_DIR}/${path})
  endif()
  # A script runs a whole fleet or a compiler, so it counts as two tests.
  add_parsed_test(${path} 2 ${command} ${arguments})
endfunction()

# register_scripts() registers all tests that are not written in C++.
function(register_scripts)
  take_tests(scripts "\\.(py|sh|mjs)$")
  foreach(path ${scripts})
    read_check_lines(${path})
    if(NOT lines)
      message(FATAL_ERROR "${path} has no `check:` line; tests/register.cmake describes it")
    endif()
    foreach(line ${lines})
      add_script_test(${path} "${line}")
    endforeach()
  endforeach()
endfunction()

# register_gtest_file(PROGRAM PATH FOLDER_LINE) registers the tests of one source file.
# support/test_main.cc chooses them in the program.
function(register_gtest_file program path folder_line)
  read_check_lines(${path})
  block(PROPAGATE moved whole_file_moved)
    foreach(line ${lines})
      parse_check_line(${path} "${line}")
      if(NOT defaults AND NOT arguments)
        set(whole_file_moved TRUE)
      elseif(NOT defaults)
        list(APPEND moved ${arguments})
      endif()
    endforeach()
  endblock()
  list(TRANSFORM moved PREPEND "--except=")

  set(targets ${program})
  parse_check_line(${path} "${folder_line}")
  if(NOT whole_file_moved)
    add_parsed_test(${path} 1 ${CMAKE_CROSSCOMPILING_EMULATOR} ${bin}/${program} --file=${path} ${moved})
  endif()
  foreach(line ${lines})
    block()
      parse_check_line(${path} "${line}")
      list(TRANSFORM arguments PREPEND "--only=")
      if(NOT arguments)
        set(arguments ${moved})
      endif()
      add_parsed_test(${path} 1 ${CMAKE_CROSSCOMPILING_EMULATOR} ${bin}/${program} --file=${path} ${arguments})
    endblock()
  endforeach()
endfunction()

# dunlin_tests(NAME CHECK LINE [BELOW REGEX] DEPS ...) builds one program from the *_test.cc below this
# folder that no other program has taken, and registers each file. LINE is the `check:` line of all these
# files. REGEX chooses among the subfolders.
function(dunlin_tests name)
  cmake_parse_arguments(arg "" "CHECK;BELOW" "DEPS" ${ARGN})
  file(RELATIVE_PATH folder ${PROJECT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR})
  take_tests(sources "^${folder}/${arg_BELOW}.*\\.cc$")
  if(CMAKE_CROSSCOMPILING)  # these folders depend on word size, floating point or system calls
    list(FILTER sources INCLUDE REGEX "/unit/(gateway/influxql|common/(base|core/codec|core/log|formats|ingest|inputs|query|security|series|storage))/|/(change|envelope)_test")
  endif()
  if(NOT sources)
    return()
  endif()
  foreach(path ${sources})
    register_gtest_file(${name} ${path} "${arg_CHECK}")
  endforeach()
  list(TRANSFORM sources PREPEND ${PROJECT_SOURCE_DIR}/)
  dunlin_program(${name} SOURCES ${sources}
    DEPS ${arg_DEPS} dunlin_test_main dunlin_test_support GTest::gmock dunlin_test_numbers)
  # Optimising the tests themselves takes half of the build's time and gains nothing.
  target_compile_options(${name} PRIVATE -O0)
  dunlin_use_precompiled(tests ${name})
  target_compile_definitions(${name} PRIVATE DUNLIN_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
endfunction()

function(expect_all_tests_registered)
  take_tests(left ".")
  if(left)
    message(FATAL_ERROR "These tests belong to no program; see dunlin_tests(): ${left}")
  endif()
endfunction()
