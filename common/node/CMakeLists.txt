dunlin_library(node
  SOURCES
    assessed_reader.cc broker_link.cc completeness.cc control_channel.cc database.cc disk.cc
    disk_queue.cc interest.cc known_servers.cc link_problems.cc local_socket.cc mailbox.cc
    missing_readings.cc muted.cc new_rows.cc node.cc process_clock.cc quotas.cc read_ahead.cc topics.cc
  DEPS dunlin::replication dunlin::query dunlin::transport dunlin::security dunlin::telemetry
       Threads::Threads
  PRIVATE_DEPS nlohmann_json::nlohmann_json)
