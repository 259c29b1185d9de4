# A library of its own, because the agent's module does without the rest.
dunlin_library(completeness
  SOURCES assessed_reader.cc completeness.cc missing_readings.cc
  DEPS dunlin::replication dunlin::query
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

dunlin_library(node
  SOURCES
    broker_link.cc database.cc disk.cc disk_queue.cc
    control_channel.cc interest.cc known_servers.cc link_problems.cc
    local_socket.cc mailbox.cc muted.cc new_rows.cc node.cc process_clock.cc quotas.cc read_ahead.cc topics.cc
  DEPS dunlin::replication dunlin::query dunlin::transport dunlin::security dunlin::telemetry
       dunlin::completeness Threads::Threads)
