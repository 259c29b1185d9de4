"""Serves eight meters with pymodbus. usage: meter.py [SERIAL_PORT | --rtu]"""
import sys

from pymodbus import FramerType
from pymodbus.server import StartSerialServer, StartTcpServer
from pymodbus.simulator import DataType, SimData, SimDevice


def meter(slave):
    """As in real meters, a request for an address between the blocks is an error."""
    holding = [SimData(0, values=2300 + slave, datatype=DataType.UINT16),
               SimData(1, values=-5, datatype=DataType.INT16),
               SimData(4, values=-70000, datatype=DataType.INT32),
               SimData(40000, values=2**40, datatype=DataType.UINT64)]
    floats = SimData(0, values=[n + 0.5 for n in range(80)], datatype=DataType.FLOAT32)
    coils, inputs = (SimData(0, values=[not on, on] * 8, datatype=DataType.BITS) for on in (True, False))
    return SimDevice(slave, ([coils], [inputs], holding, [floats]))


meters = [meter(slave) for slave in range(1, 9)]
if sys.argv[1:] == ["--rtu"]:
    StartTcpServer(meters, framer=FramerType.RTU)
elif sys.argv[1:]:
    StartSerialServer(meters, port=sys.argv[1])
else:
    StartTcpServer(meters)
