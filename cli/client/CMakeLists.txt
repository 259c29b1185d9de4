dunlin_library(node_client
  SOURCES client.cc columns.cc json_rows.cc log_ends.cc publisher.cc selection.cc target.cc
  DEPS dunlin::authority dunlin::host dunlin::patch dunlin::update dunlin::shared_tables nlohmann_json::nlohmann_json
  PRIVATE_DEPS dunlin::export dunlin::http dunlin::remote_node)
