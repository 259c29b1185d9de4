# shellcheck shell=bash
# compile_commands COMPILER configures build/COMPILER, and prints the compile commands of the product.
# The sources of each library count as one, because most of the time goes into headers.
compile_commands() {
  cmake -B "build/$1" -G Ninja -DCMAKE_CXX_COMPILER="$1" -DDUNLIN_TESTS=OFF -DDUNLIN_WERROR=ON >/dev/null &&
    cmake --build "build/$1" --target console_files >/dev/null && cat "build/$1/compile_commands.json"
}
