#include "agent/agent.h"
#include "agent/module.h"

int main(int argc, char** argv) {
  dunlin::inputs::open_http_port = dunlin::agent::load_sensor_port;
  return dunlin::daemon::run_program(dunlin::agent::program(), argc, argv);
}
