# Builds the example into build/cortex-m/RELEASE. `make RELEASE=trixie` takes lwIP and Mbed TLS from
# that release of Debian.
RELEASE := $(shell . /etc/os-release && echo $$VERSION_CODENAME)
agent := ../../agent/micro
out := ../../build/cortex-m/$(RELEASE)
lwip := $(out)/sources/lwip/src
mbedtls := $(out)/sources/mbedtls

compile := arm-none-eabi-gcc -mcpu=cortex-m3 -mthumb --specs=nano.specs -Os -g -MMD -MP \
  -ffunction-sections -fdata-sections -I../.. -I$(agent) -Iconfig \
  -I$(lwip)/include -I$(mbedtls)/include '-DMBEDTLS_CONFIG_FILE=<mbedtls_options.h>'
warnings := -Wall -Wextra -Wshadow -Werror

foreign := $(wildcard $(lwip)/core/*.c $(lwip)/core/ipv4/*.c $(lwip)/netif/ethernet.c) \
  $(filter-out $(mbedtls)/library/psa_%,$(wildcard $(mbedtls)/library/*.c))
objects := $(foreign:.c=.o) $(patsubst %,$(out)/%.o,board port ethernet tls mqtt library)

# The second make sees the sources that the first has fetched.
all:
	./sources $(out)/sources $(RELEASE)
	$(MAKE) $(out)/main.elf $(out)/first_reading.elf

# Nothing defines _sbrk, so a call of malloc fails to link.
$(out)/%.elf: $(out)/%.o $(objects) board.ld
	$(compile) -nostartfiles -T board.ld -Wl,--gc-sections,-Map=$(@:.elf=.map) $< $(objects) -o $@
$(out)/%.o: %.c Makefile
	$(compile) $(warnings) -c $< -o $@
# As one unit, the library is smaller.
$(out)/library.o: $(wildcard $(agent)/*.cc $(agent)/*.h) Makefile
	printf '#include "%s"\n' $(notdir $(wildcard $(agent)/*.cc)) >$(@:.o=.cc)
	$(compile) $(warnings) -std=c++17 -fno-exceptions -fno-rtti -fconserve-stack \
	  -fno-inline-functions-called-once -fcallgraph-info=su -c $(@:.o=.cc) -o $@
$(out)/sources/%.o: $(out)/sources/%.c Makefile
	$(compile) -c $< -o $@

MAKEFLAGS += --no-builtin-rules
.PHONY: all
.SECONDARY:
-include $(objects:.o=.d) $(out)/main.d $(out)/first_reading.d
