#pragma once

#include <functional>
#include <string>

#include "dunlin/result.h"

namespace dunlin::api {

// A gateway with an authority keeps this part in the context.
struct JoinTokenRemover {
  // Deletes the join tokens of `maker` in the name of `user`. May wait for the authority.
  std::function<Result<void>(const std::string& maker, const std::string& user)> remove;
};

}  // namespace dunlin::api
