dunlin_library(storage CORE
  SOURCES
    anchors.cc arrivals.cc branch.cc compaction.cc compactor.cc file_version.cc forget.cc forks.cc load.cc log_file.cc log_store.cc meta.cc
    open.cc history.cc history_records.cc quarantine.cc table_snapshots.cc rollbacks.cc row_values.cc salvage.cc schema.cc scrub.cc set_aside.cc
    presence.cc sources.cc sql_words.cc sqlite.cc regexp.cc sandbox.cc slow_functions.cc views.cc
    backup.cc page_checksums.cc page_file.cc remains.cc repair.cc salvage_history.cc unused_definitions.cc expired.cc
  DEPS dunlin::codec SQLite::SQLite3
  PRIVATE_DEPS dunlin_re2)

# Replaces the allocator of each program that links it.
add_library(dunlin_metered_heap OBJECT metered_heap.cc)
target_link_libraries(dunlin_metered_heap PUBLIC dunlin::base SQLite::SQLite3)
target_compile_options(dunlin_metered_heap PRIVATE ${DUNLIN_CORE_FLAGS})
if(DUNLIN_SANITIZE)
  target_compile_definitions(dunlin_metered_heap PRIVATE DUNLIN_SANITIZED)
endif()
