#include "gateway/server/broker/access_list.h"

#include <algorithm>
#include <fstream>

namespace dunlin::server {

namespace {

// Returns whether some topic matches both filters.
bool overlap(std::string_view a, std::string_view b) {
  while (a != "#" && b != "#") {
    const std::string_view left = a.substr(0, a.find('/')), right = b.substr(0, b.find('/'));
    if (left != right && left != "+" && right != "+") return false;
    const bool a_ends = left.size() == a.size(), b_ends = right.size() == b.size();
    if (a_ends || b_ends) return a_ends && b_ends;
    a.remove_prefix(left.size() + 1);
    b.remove_prefix(right.size() + 1);
  }
  return true;
}

Rights::Size size_for(std::string_view written) {
  if (written.ends_with("/desired/+") || written.ends_with('#')) return Rights::Size::manager;
  return written.find('+') == written.npos ? Rights::Size::device : Rights::Size::gateway;
}

}  // namespace

std::string read_access_list(const std::string& path, AccessList& list) {
  std::ifstream file(path);
  Rights* user = nullptr;
  std::string comment;
  // `dunlin` may be appending, so a last line without its break does not count.
  for (std::string line; std::getline(file, line) && !file.eof();) {
    const bool both = line.starts_with("topic readwrite ");
    const bool reads = both || line.starts_with("topic read ");
    const bool writes = both || line.starts_with("topic write ");
    if (line.starts_with("user ")) {
      line.erase(0, sizeof "user");
      user = &list[line];
      user->name = comment.empty() ? line : comment;
    } else if (user != nullptr && (reads || writes)) {
      line.erase(0, line.find(' ', sizeof "topic") + 1);
      if (reads) user->read.push_back(line);
      if (writes) user->write.push_back(line);
      if (writes) user->size = std::max(user->size, size_for(line));
    } else if (!line.empty() && line[0] != '#') {
      return "unknown line: " + line;
    }
    comment = line.starts_with("# ") ? line.substr(2) : "";
  }
  for (auto& [node, rights] : list) {
    std::ranges::sort(rights.read);
    std::ranges::sort(rights.write);
  }
  return file.eof() ? "" : "cannot read the file that plugin_opt_acl_file names";
}

// A gateway has hundreds of filters. Wildcards sort before letters and digits, so the search begins
// just before the topic's place.
bool allows(const std::vector<std::string>& filters, std::string_view topic) {
  const auto matches = [&](const std::string& each) { return overlap(each, topic); };
  const auto after = std::upper_bound(filters.begin(), filters.end(), topic);
  return std::any_of(std::make_reverse_iterator(after), filters.rend(), matches) ||
         std::any_of(after, filters.end(), matches);
}

}  // namespace dunlin::server
