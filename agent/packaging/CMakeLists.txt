dunlin_units(agent dunlin-agent.service dunlin-reboot.path dunlin-reboot.service)
install(FILES agent.example.toml DESTINATION ${DUNLIN_DATADIR} COMPONENT agent)
