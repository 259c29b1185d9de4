"""Gives processes the clocks of a machine that a test can switch off and on.

It needs faketime, and the library test-kernel (tests/system/integration/kernel.cc).
"""
import time
import uuid
from pathlib import Path


class Machine:
    """`ahead` is its wall clock minus the real one, in seconds."""

    def __init__(self, rig, name, ahead=0, ntp=False):
        self.rig, self.folder = rig, rig.folder / f"{name}.machine"
        self.folder.mkdir()
        self.boot(ahead, ntp)

    def boot(self, ahead=None, ntp=False, uptime=20):
        """Begins a new boot. Its processes must not run. Without `ahead`, the clock stays."""
        self.uptime_offset = round(uptime - time.clock_gettime(time.CLOCK_BOOTTIME))
        (self.folder / "boot_id").write_text(f"{uuid.uuid4()}\n")
        self.set_clock(self.ahead if ahead is None else ahead, ntp)

    def set_clock(self, ahead, ntp=False):
        self.ahead = ahead
        (self.folder / "next").write_text(f"{round(ahead):+}\n")
        (self.folder / "next").replace(self.folder / "clock")
        if ntp:
            (self.folder / "ntp").touch()
        else:
            (self.folder / "ntp").unlink(missing_ok=True)

    def show_hardware_clock(self, ahead, **more):
        """Gives the machine a hardware clock, which a program reads when it starts."""
        (self.folder / "rtc/rtc0").mkdir(parents=True, exist_ok=True)
        for name, value in {"since_epoch": round(time.time() + ahead), **more}.items():
            (self.folder / "rtc/rtc0" / name).write_text(f"{value}\n")

    def show_clock_sources(self, names):
        """Sets the clock sources that the kernel could use, such as "tsc kvm-clock"."""
        (self.folder / "clock_sources").write_text(f"{names} \n")

    def steer(self, offset_us):
        """Turns the kernel's phase-locked loop on, and leaves its estimates of the error at 16 s."""
        (self.folder / "pll_offset").write_text(f"{offset_us}\n")

    @property
    def environment(self):
        faketime, = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
        return {"LD_PRELOAD": f"{self.rig.programs}/test-kernel.so {faketime}", "DUNLIN_TRUST_CLOCK": "",
                "TEST_KERNEL": str(self.folder), "TEST_UPTIME_OFFSET": str(self.uptime_offset),
                "FAKETIME_TIMESTAMP_FILE": str(self.folder / "clock"), "FAKETIME_NO_CACHE": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
