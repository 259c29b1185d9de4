#pragma once

#include "common/storage/history/history_records.h"

namespace dunlin::storage {

// Returns the word for a reason in /v1/gaps and in metrics.
inline std::string_view name_of(Gap::Reason reason) {
  switch (reason) {
    case Gap::Reason::age:
      return "age";
    case Gap::Reason::size:
      return "size";
    case Gap::Reason::late:
      return "late";
    case Gap::Reason::damaged:
      return "damaged";
    case Gap::Reason::rolled_back:
      return "rolled_back";
    case Gap::Reason::missing:
      return "missing";
  }
  return "unknown";
}

}  // namespace dunlin::storage
