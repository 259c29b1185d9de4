// Gives the example the conditions of a board: a serial port, no calendar, and unreliable DNS.
#include <netdb.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

__attribute__((constructor)) static void print_each_line_at_once(void) {
  setlinebuf(stdout);
}

time_t time(time_t* out) {
  if (out) *out = 0;
  return 0;
}

int __real_getaddrinfo(const char*, const char*, const struct addrinfo*, struct addrinfo**);

int __wrap_getaddrinfo(const char* host, const char* port, const struct addrinfo* hints,
                       struct addrinfo** out) {
  while (access("dns-hangs", F_OK) == 0) usleep(10000);
  return __real_getaddrinfo(host, port, hints, out);
}
