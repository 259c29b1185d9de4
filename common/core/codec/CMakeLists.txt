dunlin_library(codec CORE
  SOURCES cbor.cc chunk.cc column_reader.cc columns.cc entry_codec.cc int_column.cc lineage.cc log_state_codec.cc segment_codec.cc
    checksum.cc column_writer.cc compression.cc table_ops.cc text_dictionary.cc
  DEPS dunlin::log
  PRIVATE_DEPS dunlin_cbor zstd::libzstd_shared)
