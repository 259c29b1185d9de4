dunlin_units(cli dunlin-attach@.path dunlin-attach@.service)
dunlin_units(gateway dunlin-backup.socket dunlin-backup@.service)
dunlin_units(cli dunlin-broker.service dunlin-authority.service)
install(FILES allow-gpio.conf DESTINATION ${DUNLIN_DATADIR} COMPONENT cli)

# The program writes its own manual pages and completions. A cross build runs it in the emulator.
set(run_dunlin ${CMAKE_CROSSCOMPILING_EMULATOR} $<TARGET_FILE:dunlin>)
add_custom_command(OUTPUT share/man/man1/dunlin.1.gz DEPENDS dunlin
  COMMAND rm -rf share
  COMMAND mkdir -p share/man/man1 share/bash-completion/completions share/zsh/vendor-completions
    share/fish/vendor_completions.d
  COMMAND ${run_dunlin} completion bash > share/bash-completion/completions/dunlin
  COMMAND ${run_dunlin} completion zsh > share/zsh/vendor-completions/_dunlin
  COMMAND ${run_dunlin} completion fish > share/fish/vendor_completions.d/dunlin.fish
  COMMAND ${run_dunlin} manual share/man/man1
  COMMAND gzip -9nr share/man)
add_custom_target(dunlin-manual ALL DEPENDS share/man/man1/dunlin.1.gz)
install(DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/share/ TYPE DATA COMPONENT cli)
