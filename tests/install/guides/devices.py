"""Imitates the Modbus meter and the Fronius inverter of docs/guides/inputs.md."""
import http.server
import socketserver
import struct
import threading

REGISTERS = {12: 1840, 40: 2301}


class Meter(socketserver.StreamRequestHandler):
    def handle(self):
        while request := self.rfile.read(12):
            transaction, _, _, unit, function, first, count = struct.unpack(">HHHBBHH", request)
            values = [REGISTERS.get(first + n, 0) for n in range(count)]
            answer = struct.pack(f">BBB{count}H", unit, function, 2 * count, *values)
            self.wfile.write(struct.pack(">HHH", transaction, 0, len(answer)) + answer)


class Inverter(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"Body": {"Data": {"Site": {"P_PV": 3120.5, "E_Total": 8412300}}}}')


meter = socketserver.ThreadingTCPServer(("192.168.1.20", 502), Meter)
threading.Thread(target=meter.serve_forever).start()
socketserver.ThreadingTCPServer(("192.168.1.30", 80), Inverter).serve_forever()
