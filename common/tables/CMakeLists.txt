dunlin_library(table CORE
  SOURCES
    access.cc change.cc change_list.cc definition.cc describe.cc change_applier.cc guard.cc local_change.cc
    expression.cc layout.cc script.cc sql_text.cc store_schema.cc
    merge.cc parse_definitions.cc recorder.cc snapshot_writer.cc schema.cc store.cc tables.cc value.cc write.cc
  DEPS dunlin::storage dunlin::codec dunlin::log
  PRIVATE_DEPS dunlin::query)
# sqlite3.h declares the pre-update hook only on request.
target_compile_definitions(dunlin_table PRIVATE SQLITE_ENABLE_PREUPDATE_HOOK)
