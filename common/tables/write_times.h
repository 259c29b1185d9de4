#pragma once

#include "common/query/sql/time_rewrite.h"
#include "common/tables/store.h"
#include "common/tables/types.h"

namespace dunlin::tables {

// Gives one statement of a write the conversions of times that a query would get. Only this node
// runs the result, because other nodes get the changed rows. See query::rewrite_times().
inline Result<query::RewrittenSql> convert_times(Store& store, const std::string& statement,
                                                 const std::vector<Value>& values) {
  SqlValues parameters;
  for (const Value& each : values) parameters.push_back(to_sql_value(each));
  return query::rewrite_times_of_write(statement, parameters, store.db().raw(),
                                       [&store](const std::string& name) {
                                         const View* const view = store.schema().find_view(name);
                                         return view == nullptr ? nullptr : &view->text;
                                       });
}

}  // namespace dunlin::tables
