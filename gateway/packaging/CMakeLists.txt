dunlin_units(gateway dunlin-gateway.service)
install(FILES gateway.example.toml DESTINATION ${DUNLIN_DATADIR} COMPONENT gateway)

# Prometheus and Grafana often run on a machine without a gateway, so the package dunlin has their files.
install(FILES prometheus.example.yml DESTINATION ${DUNLIN_DATADIR}/prometheus COMPONENT cli)
install(DIRECTORY ${PROJECT_SOURCE_DIR}/docker/prometheus/rules DESTINATION ${DUNLIN_DATADIR}/prometheus COMPONENT cli)
install(DIRECTORY ${PROJECT_SOURCE_DIR}/docker/grafana/dashboards DESTINATION ${DUNLIN_DATADIR}/grafana COMPONENT cli)
install(PROGRAMS ${PROJECT_SOURCE_DIR}/packaging/apparmor-rule DESTINATION lib/dunlin COMPONENT gateway)
