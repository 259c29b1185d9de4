#pragma once

#include <functional>
#include <map>
#include <nlohmann/json.hpp>

#include "cli/authority/trust.h"
#include "cli/client/target.h"
#include "common/base/file_descriptor.h"
#include "dunlin/tables.h"

namespace dunlin::cli {

// Sends requests to a running node (docs/reference/http.md) over its Unix socket, HTTP or HTTPS.
// All errors have a text for the user. `not_connected` means that the node did not get the request,
// and `closed` that its answer did not arrive. Not thread-safe.
class NodeClient {
 public:
  static Result<std::shared_ptr<NodeClient>> open(const Target& target);
  ~NodeClient();

  struct Answer {
    std::string body;
    // The response headers Dunlin-Epoch and Dunlin-Track. They say which log has a write.
    std::string epoch, track;
  };
  // Sends a GET request, or a POST request if there is a body. Repeats it while the node is busy.
  Result<Answer> send(const std::string& path, const std::optional<std::string>& body = {});
  // Like send(), with JSON in both directions.
  Result<nlohmann::json> ask(const std::string& path, const nlohmann::json& body = {});

  // Passes each line of an endless answer to `take`, until that function returns false or an error.
  using Pairs = std::multimap<std::string, std::string>;
  using TakeLine = std::function<Result<bool>(const std::string& line)>;
  Result<void> follow(const std::string& path, const Pairs& parameters, const Pairs& headers,
                      const TakeLine& take);

 private:
  explicit NodeClient(Target target);
  Result<void> open_socket();
  Result<void> open_https();

  const Target target_;
  FileDescriptor socket_file_;
  std::optional<Trust> trust_;
  std::unique_ptr<httplib::Client> http_;
};

// Gives access to the readings and tables of a node. It reads the node's files if it may, which
// also works while the node is stopped. Otherwise it asks the node, and gets blobs as hex text.
Result<std::unique_ptr<SharedTables>> open_tables(const Target& target);

// These functions convert a node's JSON. They throw nlohmann::json::exception for other shapes.
SqlValue value_from(const nlohmann::json& value);
SqlResult rows_from(const nlohmann::json& answer);

}  // namespace dunlin::cli
