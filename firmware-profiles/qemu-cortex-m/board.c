#include "board.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define REGISTER(address) (*(volatile uint32_t*)(address))
#define UART_DATA REGISTER(0x40004000)
#define UART_STATE REGISTER(0x40004004)
#define UART_CONTROL REGISTER(0x40004008)
#define UART_DIVIDER REGISTER(0x40004010)
#define COUNTER REGISTER(0x40028018)
#define COUNTER_PRESCALER REGISTER(0x4002801c)
#define SYSTICK_CONTROL REGISTER(0xe000e010)
#define SYSTICK_RELOAD REGISTER(0xe000e014)

enum { CLOCK_HZ = 25000000, UART_TX_FULL = 1, UART_TX_ON = 1, SYSTICK_ON_WITH_INTERRUPT = 7 };
enum { HOST_OPEN = 1, HOST_CLOSE = 2, HOST_READ = 6, HOST_EXIT = 24 };

// board.ld defines these addresses.
extern uint8_t stack_begin[], stack_end[], data_begin[], data_end[], data_image[];
extern uint8_t bss_begin[], bss_end[];

int main(void);

void board_reset(void) {
  memcpy(data_begin, data_image, data_end - data_begin);
  memset(bss_begin, 0, bss_end - bss_begin);
  memset(stack_begin, BOARD_UNUSED_BYTE, stack_end - stack_begin - 128);  // spares our own frame
  UART_DIVIDER = CLOCK_HZ / 115200;
  UART_CONTROL = UART_TX_ON;
  COUNTER_PRESCALER = CLOCK_HZ / 1000 - 1;
  COUNTER = 0;
  SYSTICK_RELOAD = CLOCK_HZ / 100 - 1;
  SYSTICK_CONTROL = SYSTICK_ON_WITH_INTERRUPT;
  board_halt(main() == 0 ? "main has finished" : "main has failed");
}

static void on_fault(void) {
  board_halt("processor fault");
}

// The interrupt only ends board_idle().
static void on_tick(void) {}

// Reset, NMI, HardFault and SysTick. board.ld puts the initial stack pointer before them.
__attribute__((used, section(".vectors"))) static void (*const vectors[])(void) = {
    board_reset, on_fault, on_fault, [14] = on_tick};

uint64_t board_clock_ms(void) {
  static uint64_t now;
  now += COUNTER - (uint32_t)now;
  return now;
}

void board_idle(void) {
  __asm__ volatile("wfi");
}

static void print_character(char character) {
  while (UART_STATE & UART_TX_FULL) continue;
  UART_DATA = character;
}

static void print_number(unsigned number, unsigned base) {
  if (number >= base) print_number(number / base, base);
  print_character("0123456789abcdef"[number % base]);
}

// Prints on the serial port. Knows only %s, %u and %x, but needs no heap, unlike newlib's.
int printf(const char* format, ...) {
  va_list values;
  va_start(values, format);
  for (; *format; ++format) {
    if (*format != '%') {
      print_character(*format);
    } else if (*++format == 's') {
      for (const char* text = va_arg(values, const char*); *text; ++text) print_character(*text);
    } else {
      print_number(va_arg(values, unsigned), *format == 'x' ? 16 : 10);
    }
  }
  va_end(values);
  return 0;
}

void board_log_stack(void) {
  const uint8_t* deepest = stack_begin;
  while (*deepest == BOARD_UNUSED_BYTE) ++deepest;
  printf("memory: stack %u of %u\n", stack_end - deepest, stack_end - stack_begin);
}

// Calls QEMU through Arm's semihosting.
static int call_host(int operation, const uintptr_t* arguments) {
  register int r0 __asm__("r0") = operation;
  register const uintptr_t* r1 __asm__("r1") = arguments;
  __asm__ volatile("bkpt 0xab" : "+r"(r0) : "r"(r1) : "memory");
  return r0;
}

void board_halt(const char* reason) {
  printf("halted: %s\n", reason);
  for (;;) call_host(HOST_EXIT, NULL);
}

bool board_entropy(void* out, size_t size) {
  static const char path[] = "/dev/urandom";
  const int file = call_host(HOST_OPEN, (uintptr_t[]){(uintptr_t)path, 0, sizeof path - 1});
  if (file < 0) return false;
  const int missing = call_host(HOST_READ, (uintptr_t[]){file, (uintptr_t)out, size});
  call_host(HOST_CLOSE, (uintptr_t[]){file});
  return missing == 0;
}

uint32_t board_random_number(void) {
  uint32_t number;
  if (!board_entropy(&number, sizeof number)) board_halt("no entropy");
  return number;
}
