dunlin_library(storage CORE
  SOURCES
    anchors.cc arrivals.cc backup.cc branch.cc compaction.cc compactor.cc expired.cc file_version.cc
    forget.cc forks.cc heap_watch.cc history.cc history_records.cc load.cc log_file.cc log_store.cc
    mapped_records.cc meta.cc open.cc page_checksums.cc page_file.cc presence.cc quarantine.cc regexp.cc
    remains.cc repair.cc rollbacks.cc row_values.cc salvage.cc salvage_history.cc sandbox.cc schema.cc
    scrub.cc set_aside.cc slow_functions.cc sources.cc sql_words.cc sqlite.cc table_snapshots.cc
    unused_definitions.cc views.cc
  DEPS dunlin::codec SQLite3::SQLite3
  PRIVATE_DEPS dunlin_re2)

# Replaces the allocator of each program that links it.
add_library(dunlin_metered_heap OBJECT metered_heap.cc)
target_link_libraries(dunlin_metered_heap PUBLIC dunlin::base SQLite3::SQLite3)
target_compile_options(dunlin_metered_heap PRIVATE ${DUNLIN_CORE_FLAGS})
if(DUNLIN_SANITIZE)
  target_compile_definitions(dunlin_metered_heap PRIVATE DUNLIN_SANITIZED)
endif()
