# Each folder makes a library. ARCHITECTURE.md says which may use which.
foreach(folder
    base base/config base/telemetry
    core/log core/codec core/replication
    security
    storage
    series
    query query/export query/influxql
    tables
    rules
    fleet fleet/update
    node node/transport node/daemon node/feature
    ingest/formats ingest/inputs
    web/http web/client web/console web/api)
  add_subdirectory(${folder})
endforeach()
