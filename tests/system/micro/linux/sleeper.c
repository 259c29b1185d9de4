// Follows the guide's steps for deep sleep three times, with the example's port.
#define main thermometer_main
#include "examples/micro/thermometer.c"
#undef main

int main(void) {
  const dunlin_micro_transport* transport = port_start();
  for (int number = 1; number <= 3; ++number) {
    dunlin_micro_config sleepy = config;
    sleepy.sleeps = true;
    sleepy.woke = number > 1;
    const dunlin_micro_value values[] = {dunlin_micro_text("attic"), dunlin_micro_number(20),
                                         dunlin_micro_integer(number)};
    if (dunlin_micro_read_credentials(credentials_file, 4096, &credentials) ||
        dunlin_micro_open(&agent, &sleepy) || dunlin_micro_append(&agent, 0, values, 3) ||
        dunlin_micro_client_open(&client, &agent, transport, 0))
      return 1;
    while (!dunlin_micro_get_status(&agent).settled)
      usleep(1000 * dunlin_micro_client_poll(&client));
    dunlin_micro_client_disconnect(&client);
    memset(&agent, 0xa5, sizeof agent);
    memset(&client, 0xa5, sizeof client);
  }
}
