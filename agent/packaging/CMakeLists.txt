dunlin_units(agent dunlin-agent.service)
install(FILES agent.example.toml DESTINATION ${DUNLIN_DATADIR} COMPONENT agent)
