/* The board has more memory. These sizes make the linker refuse a firmware that outgrows them. */
MEMORY {
  FLASH (rx) : ORIGIN = 0x00000000, LENGTH = 160000
  RAM (rw) : ORIGIN = 0x20000000, LENGTH = 64000
}

/* The script `boot` puts files of the host at these addresses. */
credentials_file = 0x00040000;
board_log_flash = 0x21000000;

ENTRY(board_reset)
SECTIONS {
  .text : { LONG(stack_end) KEEP(*(.vectors)) *(.text*) *(.rodata*) } > FLASH
  .ARM.exidx : { *(.ARM.exidx*) } > FLASH
  /* The stack comes first, so that an overflow cannot overwrite variables. */
  .stack (NOLOAD) : { stack_begin = .; . += 6144; stack_end = .; } > RAM
  .data : { data_begin = .; *(.data*) data_end = .; } > RAM AT > FLASH
  .bss (NOLOAD) : { bss_begin = .; *(.bss*) bss_end = .; } > RAM
  data_image = LOADADDR(.data);
}
