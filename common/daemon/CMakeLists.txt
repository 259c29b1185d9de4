dunlin_library(daemon
  SOURCES
    ack_watch.cc broker_access.cc health.cc node_config.cc print_sql.cc program.cc renewal.cc
    service_manager.cc
  DEPS dunlin::client dunlin::node dunlin::config dunlin::format_table)
