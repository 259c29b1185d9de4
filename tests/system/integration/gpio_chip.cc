// A library for LD_PRELOAD that makes a file behave like a GPIO chip with 32 lines. It adds a line
// such as "17 high" to the file whenever the program drives an output, and one such as
// "17 input flags=0x14 debounce=0" when it requests an input. An input never has an edge.
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/gpio.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <cstdarg>
#include <cstdio>

namespace {

struct HeldLine {
  unsigned offset = 0;
  bool active_low = false;
};
constexpr int kDescriptorsMax = 1024;
HeldLine held[kDescriptorsMax];

int drive(int fd, bool active) {
  ::lseek(fd, 0, SEEK_END);
  ::dprintf(fd, "%u %s\n", held[fd].offset, active != held[fd].active_low ? "high" : "low");
  return 0;
}

int request_input(int chip, gpio_v2_line_request& request) {
  ::dprintf(chip, "%u input flags=%#x debounce=%u\n", request.offsets[0],
            static_cast<unsigned>(request.config.flags),
            request.config.attrs[0].attr.debounce_period_us);
  request.fd = ::eventfd(0, EFD_CLOEXEC);
  return request.fd < 0 ? -1 : 0;
}

int request_line(int chip, gpio_v2_line_request& request) {
  const gpio_v2_line_config& config = request.config;
  if ((config.flags & GPIO_V2_LINE_FLAG_INPUT) != 0) return request_input(chip, request);
  if (request.num_lines != 1 || (config.flags & GPIO_V2_LINE_FLAG_OUTPUT) == 0 ||
      config.num_attrs != 1 || config.attrs[0].attr.id != GPIO_V2_LINE_ATTR_ID_OUTPUT_VALUES) {
    errno = EINVAL;
    return -1;
  }
  request.fd = ::fcntl(chip, F_DUPFD_CLOEXEC, 0);
  if (request.fd < 0 || request.fd >= kDescriptorsMax) {
    errno = EMFILE;
    return -1;
  }
  held[request.fd] = {request.offsets[0], (config.flags & GPIO_V2_LINE_FLAG_ACTIVE_LOW) != 0};
  return drive(request.fd, (config.attrs[0].attr.values & config.attrs[0].mask & 1) != 0);
}

}  // namespace

extern "C" int ioctl(int fd, unsigned long request, ...) {
  va_list arguments;
  va_start(arguments, request);
  void* const data = va_arg(arguments, void*);
  va_end(arguments);
  if (request == GPIO_GET_CHIPINFO_IOCTL) {
    static_cast<gpiochip_info*>(data)->lines = 32;
    return 0;
  }
  if (request == GPIO_V2_GET_LINE_IOCTL)
    return request_line(fd, *static_cast<gpio_v2_line_request*>(data));
  if (request == GPIO_V2_LINE_SET_VALUES_IOCTL) {
    const auto& values = *static_cast<gpio_v2_line_values*>(data);
    return drive(fd, (values.bits & values.mask & 1) != 0);
  }
  using Ioctl = int (*)(int, unsigned long, ...);
  return reinterpret_cast<Ioctl>(::dlsym(RTLD_NEXT, "ioctl"))(fd, request, data);
}
