"""Checks the new C and C++ files with clang-tidy. .clang-tidy has the settings."""
# check: medium background targets= packages=clang-22,clang-tidy-22
import json
import re
import subprocess

from tests.lint import tidy
from tests.lint.linters import require

DIVIDES = "inline double half_NAME(int n) { return 1.0 * (n / 2); }\n"


def complaints(checkout):
    require(tidy.PROGRAM)
    files = [checkout.root / path for path in checkout.new(".c", ".cc", ".h")]
    return "".join(tidy.findings(files, checkout.root / "build/tidy/compile_commands.json", checkout.root / ".clang-tidy"))


def configure(scratch, commands):
    entries = [{"file": str(scratch.root / path), "command": f"{command} -I{scratch.root}"} for path, command in commands.items()]
    scratch.write({"build/tidy/compile_commands.json": json.dumps(entries)})


def checks_by_file(scratch):
    return sorted(re.findall(r"/([\w.]+):\d+:\d+: warning: .* \[(.*)\]", complaints(scratch)))


def test_new_files_pass(checkout):
    require(tidy.PROGRAM)
    subprocess.run(["cmake", "--fresh", "-B", "build/tidy", "-G", "Ninja", "-DCMAKE_UNITY_BUILD=OFF",
                    "-DCMAKE_C_COMPILER=clang-22", "-DCMAKE_CXX_COMPILER=clang++-22"],
                   cwd=checkout.root, stdout=subprocess.DEVNULL, check=True)
    found = complaints(checkout)
    assert not found, found


def test_a_fault_counts_only_in_a_new_file(scratch):
    scratch.commit({"old.h": DIVIDES.replace("NAME", "old")})
    scratch.write({
        "source.cc": '#include "old.h"\n' + DIVIDES.replace("NAME", "new"),
        "unused.h": "struct Big { Big(const Big&); int size() const; };\ninline int size(Big big) { return big.size(); }\n",
        "tests/new_test.cc": "#include <stdlib.h>\n#ifdef TESTS\nchar* home() { return getenv(\"HOME\"); }\n#endif\n",
        "board.c": DIVIDES.replace("NAME(int n)", "c(int class)").replace("(n /", "(class /")})
    configure(scratch, {"source.cc": "c++ -std=c++23", "tests/new_test.cc": "c++ -std=c++23 -DTESTS", "board.c": "cc"})
    assert checks_by_file(scratch) == [
        ("board.c", "bugprone-integer-division"), ("new_test.cc", "concurrency-mt-unsafe"),
        ("source.cc", "bugprone-integer-division"), ("unused.h", "performance-unnecessary-value-param")]


def test_files_that_use_one_name_are_both_checked(scratch):
    scratch.commit()
    scratch.write({"a.cc": DIVIDES, "b.cc": DIVIDES})
    configure(scratch, {"a.cc": "c++", "b.cc": "c++"})
    assert checks_by_file(scratch) == [("a.cc", "bugprone-integer-division"), ("b.cc", "bugprone-integer-division")]


def test_a_file_that_does_not_compile_fails(scratch):
    scratch.commit()
    scratch.write({"a.cc": "int fine();\n", "b.cc": '#include "missing.h"\n'})
    configure(scratch, {"a.cc": "c++", "b.cc": "c++"})
    found = complaints(scratch)
    assert found.startswith(f"{scratch.root}/b.cc does not compile") and "'missing.h' file not found" in found
