#pragma once

#include "common/tables/schema.h"

// Turns a Schema into SQLite's own tables, indexes and views.

namespace dunlin::tables {

// Changes the SQLite tables from `former` to those of `schema`, and keeps their rows. Foreign keys
// must be off. Also rewrites the table `dunlin_schema`, which shows the schema as a user writes it.
Result<void> lay_out(storage::Sandbox& db, const TableList& former, const Schema& schema);

// Returns a query for the rows whose foreign key has no parent, with the columns `table`, `row`,
// `column` and `parent`. Returns "" for a table without foreign keys.
std::string orphans_query(const Table& table, const Schema& schema);
// Returns that query for one valid foreign key. The caller may append conditions with AND.
std::string orphans_query(const Table& table, const Table::ForeignKey& key, const Schema& schema);

// Makes writes of other programs fail, because no log would have their rows, and refuses NULL as an
// id. A new connection needs this call, and lay_out() repeats it.
Result<void> add_triggers(storage::Sandbox& db, const Schema& schema);

}  // namespace dunlin::tables
