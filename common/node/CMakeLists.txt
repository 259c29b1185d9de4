dunlin_library(node
  SOURCES
    assessed_reader.cc broker_link.cc completeness.cc control_channel.cc disk.cc disk_queue.cc
    interest.cc journal.cc journal_records.cc known_servers.cc link_problems.cc local_socket.cc
    log_database.cc mailbox.cc missing_readings.cc muted.cc new_rows.cc node.cc process_clock.cc
    quotas.cc read_ahead.cc topics.cc group/address.cc group/address_book.cc group/close_mark.cc
    group/discovery.cc group/frames.cc group/key.cc group/link.cc group/mesh.cc group/secure_socket.cc
    loop/appends.cc loop/events.cc loop/inbound.cc loop/loop.cc loop/outbound.cc loop/own_status.cc
    loop/paid_link.cc loop/server_news.cc loop/table_writes.cc
  DEPS dunlin::replication dunlin::query dunlin::transport dunlin::security dunlin::telemetry
       Threads::Threads
  PRIVATE_DEPS dunlin_mbedtls nlohmann_json::nlohmann_json)
