dunlin_library(replication CORE
  SOURCES
    ack_ledger.cc ack_schedule.cc answer_timer.cc anti_entropy.cc authority_relay.cc branch_check.cc branch_repair.cc
    budget.cc hello_requests.cc link_memory.cc pacer.cc presence_tracker.cc repack.cc summariser.cc summary_table.cc
    clock.cc clone_detector.cc context.cc envelope.cc fetcher.cc former_logs.cc forwarder.cc log_table.cc lost_ranges.cc
    members.cc origin.cc origin_move.cc origin_room.cc overflow.cc peers.cc prepared.cc receiver.cc replica.cc replica_messages.cc
    replica_presence.cc responder.cc seal_schedule.cc sparse_stream.cc stats.cc status.cc stream_mapping.cc subscriber.cc survey.cc time_sync.cc uplink.cc
  DEPS dunlin::codec)
