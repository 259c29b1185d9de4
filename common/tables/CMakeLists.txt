dunlin_library(table CORE
  SOURCES
    access.cc change.cc change_applier.cc change_list.cc constraint_errors.cc definition.cc
    describe.cc expression.cc
    guard.cc layout.cc local_change.cc merge.cc parse_definitions.cc recorder.cc repeats.cc schema.cc
    script.cc snapshot_writer.cc sql_text.cc store.cc store_schema.cc tables.cc value.cc write.cc
  DEPS dunlin::storage dunlin::codec dunlin::log
  PRIVATE_DEPS dunlin::query)
# sqlite3.h declares the pre-update hook only on request.
target_compile_definitions(dunlin_table PRIVATE SQLITE_ENABLE_PREUPDATE_HOOK)
