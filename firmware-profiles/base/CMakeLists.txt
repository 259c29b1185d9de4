# Keeps the agent running in a disk image, which has no systemd.
dunlin_program(dunlin-supervisor SOURCES supervisor.cc)
install(TARGETS dunlin-supervisor COMPONENT agent)
