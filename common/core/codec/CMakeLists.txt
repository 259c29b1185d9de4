dunlin_library(codec CORE
  SOURCES cbor.cc chunk.cc column_reader.cc columns.cc entry_codec.cc int_column.cc lineage.cc log_state_codec.cc segment_codec.cc
    checksum.cc table_ops.cc
  DEPS dunlin::log
  PRIVATE_DEPS dunlin_cbor zstd::libzstd_shared)
