"""Compiles libdunlin.so with CMake, and puts it into the Python package."""
import re
import shutil
import subprocess
from pathlib import Path

from setuptools import Distribution, setup
from setuptools.command.build_py import build_py

ROOT = Path(__file__).parent.resolve()
BUILD = ROOT / "build/release"


def ask_packages_sh(command):
    return subprocess.check_output(["bash", "-c", f"source cmake/packages.sh && {command}"],
                                   cwd=ROOT, text=True).split()


class BuildWithLibrary(build_py):
    def run(self):
        if shutil.which("dpkg-query") and (missing := ask_packages_sh('missing_packages "${build_packages[@]}"')):
            raise SystemExit("Dunlin needs these packages to compile. Install them, and run pip again:\n"
                             f"    sudo apt-get install {' '.join(missing)}")
        jobs, = ask_packages_sh('compile_jobs "$release_megabytes"')
        subprocess.check_call(["cmake", "--preset", "release"], cwd=ROOT)
        subprocess.check_call(["cmake", "--build", BUILD, "--target", "libdunlin", "-j", jobs])
        super().run()
        subprocess.check_call(["strip", "-o", Path(self.build_lib, "dunlin/libdunlin.so.1"),
                               BUILD / "lib/libdunlin.so.1"])


class ForThisMachine(Distribution):
    def has_ext_modules(self):
        return True


(ROOT / "build/pip").mkdir(parents=True, exist_ok=True)
setup(version=re.search(r"project\(dunlin VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text())[1],
      distclass=ForThisMachine, cmdclass={"build_py": BuildWithLibrary},
      options={"build": {"build_base": "build/pip"}, "egg_info": {"egg_base": "build/pip"}})
