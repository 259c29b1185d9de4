// A plugin for mosquitto 2 that enforces the fleet's access list in place of `acl_file`. mosquitto
// itself searches all users for each line that it reads, and serves no client meanwhile. This
// plugin has a hash table. It knows only the lines that broker.cc writes, and denies what they do
// not allow.
#include <algorithm>
#include <fstream>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/node/transport/topic_filter.h"

// Version 4 of the interface in mosquitto_plugin.h. Debian's package with that header would install
// and start a broker on every machine that builds Dunlin.
extern "C" {
struct mosquitto;
struct mosquitto_opt {
  const char *key, *value;
};
struct mosquitto_acl_msg {
  const char* topic;  // further members follow
};
const char* mosquitto_client_username(const mosquitto* client);
void mosquitto_log_printf(int level, const char* format, ...);
}

namespace {

constexpr int kRead = 1, kWrite = 2;  // the kinds of access
constexpr int kSuccess = 0, kInvalid = 3, kDenied = 12;
constexpr int kLogError = 8;

// Sorted topic filters.
struct Rights {
  std::vector<std::string> read, write;
};
using AccessList = std::unordered_map<std::string, Rights>;

// Returns the reason if the file is unusable, else "".
std::string read_list(const char* path, AccessList& list) {
  std::ifstream file(path);
  Rights* user = nullptr;
  // `dunlin` may be appending, so a last line without its break does not count.
  for (std::string line; std::getline(file, line) && !file.eof();) {
    const bool both = line.starts_with("topic readwrite ");
    const bool reads = both || line.starts_with("topic read ");
    const bool writes = both || line.starts_with("topic write ");
    if (line.starts_with("user ")) {
      user = &list[line.substr(sizeof "user")];
    } else if (user != nullptr && (reads || writes)) {
      line.erase(0, line.find(' ', sizeof "topic") + 1);
      if (reads) user->read.push_back(line);
      if (writes) user->write.push_back(line);
    } else if (!line.empty() && line[0] != '#') {
      return "unknown line: " + line;
    }
  }
  for (auto& [name, rights] : list) {
    std::ranges::sort(rights.read);
    std::ranges::sort(rights.write);
  }
  return file.eof() ? "" : "cannot read the file that plugin_opt_acl_file names";
}

// A gateway has hundreds of filters. Wildcards sort before letters and digits, so the search begins
// just before the topic's place.
bool allows(const std::vector<std::string>& filters, std::string_view topic) {
  const auto matches = [&](const std::string& each) { return dunlin::topic_matches(each, topic); };
  const auto after = std::upper_bound(filters.begin(), filters.end(), topic);
  return std::any_of(std::make_reverse_iterator(after), filters.rend(), matches) ||
         std::any_of(after, filters.end(), matches);
}

}  // namespace

extern "C" {

int mosquitto_auth_plugin_version() {
  return 4;
}

int mosquitto_auth_plugin_init(void** state, mosquitto_opt*, int) {
  *state = new AccessList;
  return kSuccess;
}

int mosquitto_auth_plugin_cleanup(void* state, mosquitto_opt*, int) {
  delete static_cast<AccessList*>(state);
  return kSuccess;
}

// Runs at the start and after SIGHUP. After an error nobody has rights, because the unread list may
// have revoked somebody.
int mosquitto_auth_security_init(void* state, mosquitto_opt* options, int count, bool) {
  AccessList& list = *static_cast<AccessList*>(state);
  list.clear();
  const char* const path =
      count == 1 && std::string_view(options->key) == "acl_file" ? options->value : "";
  const std::string error = read_list(path, list);
  if (error.empty()) return kSuccess;
  list.clear();
  mosquitto_log_printf(kLogError, "Error: dunlin: %s: %s", path, error.c_str());
  return kInvalid;
}

int mosquitto_auth_security_cleanup(void*, mosquitto_opt*, int, bool) {
  return kSuccess;
}

// As with acl_file, anybody may subscribe, and the check applies to each delivery.
int mosquitto_auth_acl_check(void* state, int access, mosquitto* client,
                             const mosquitto_acl_msg* message) {
  if (access != kRead && access != kWrite) return kSuccess;
  const AccessList& list = *static_cast<AccessList*>(state);
  const char* const name = mosquitto_client_username(client);
  const auto user = name == nullptr ? list.end() : list.find(name);
  if (user == list.end()) return kDenied;
  return allows(access == kRead ? user->second.read : user->second.write, message->topic) ? kSuccess
                                                                                          : kDenied;
}
}
