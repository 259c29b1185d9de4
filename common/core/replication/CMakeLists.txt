dunlin_library(replication CORE
  SOURCES
    context.cc envelope.cc log_table.cc replica.cc replica_messages.cc replica_presence.cc stats.cc
    status.cc link/budget.cc link/link_memory.cc link/pacer.cc link/summariser.cc
    link/summary_table.cc origin/anchor_writer.cc origin/anchors.cc origin/clock.cc
    origin/entry_mover.cc origin/epochs.cc origin/lost_ranges.cc origin/origin.cc origin/overflow.cc
    origin/own_losses.cc origin/own_tracks.cc origin/own_writer.cc origin/reading_buffer.cc
    origin/room.cc origin/seal_schedule.cc origin/sparse_stream.cc origin/stream_mapping.cc
    origin/stream_table.cc origin/time_sync.cc peers/authority_relay.cc peers/clone_detector.cc
    peers/hello_requests.cc peers/members.cc peers/peers.cc peers/presence_tracker.cc
    receive/ack_schedule.cc receive/answer_timer.cc receive/anti_entropy.cc receive/fetcher.cc
    receive/prepared.cc receive/receiver.cc receive/subscriber.cc repair/branch_check.cc
    repair/branch_repair.cc repair/former_logs.cc repair/survey.cc send/ack_ledger.cc
    send/forwarder.cc send/repack.cc send/responder.cc send/table_access.cc send/uplink.cc
  DEPS dunlin::codec)
