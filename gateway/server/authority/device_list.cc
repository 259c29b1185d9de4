#include "gateway/server/authority/device_list.h"

#include <fstream>
#include <set>

#include "common/base/os/files.h"
#include "common/base/text/text.h"

namespace dunlin::server {

Result<std::vector<security::Member>> listed_members(const security::Member& model,
                                                     const std::string& list) {
  if (model.name.empty() == list.empty())
    return {Errc::invalid_argument, "name either one device, or a file of devices with --list"};
  if (list.empty()) return std::vector{model};
  const auto trimmed = [](std::string text) {
    text.erase(text.find_last_not_of(" \r") + 1);
    return text.erase(0, text.find_first_not_of(' '));
  };
  std::ifstream file(list);
  std::vector<security::Member> members;
  std::set<std::string> names;
  std::size_t number = 0;
  for (std::string line; std::getline(file, line);) {
    if (++number == 1 && line.starts_with("\xef\xbb\xbf")) line.erase(0, 3);
    const std::size_t comma = line.find(',');
    security::Member member = model;
    member.name = trimmed(line.substr(0, comma));
    if (comma != line.npos) member.cell = trimmed(line.substr(comma + 1));
    if (trimmed(line).empty() || (number == 1 && lower(member.name) == "name")) continue;
    const std::string place = list + ":" + std::to_string(number) + ": ";
    if (line.find_first_of("/\";\t") != line.npos)
      return {Errc::invalid_argument,
              place + "write NAME or NAME,CELL without quotes, tabs, ; or /"};
    if (!names.insert(member.name).second)
      return {Errc::invalid_argument, place + "the list has this name twice"};
    members.push_back(std::move(member));
  }
  if (!file.eof()) return os_error(list);
  if (members.empty()) return {Errc::invalid_argument, list + " names no device"};
  return members;
}

}  // namespace dunlin::server
