#include "common/inputs/drivers/mqtt/first_tags.h"

#include <algorithm>
#include <fstream>
#include <iomanip>
#include <mutex>
#include <sstream>

#include "common/inputs/cleaning/recent_messages.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kNamedDevicesMax = 4096;  // further devices go by their present names

std::string text_of_devices(const std::vector<FirstTags::Device>& devices) {
  std::ostringstream text;
  for (const FirstTags::Device& each : devices) {
    for (const std::string* const part : {&each.address, &each.topic, &each.name, &each.tag})
      text << std::quoted(*part) << ' ';
    text << each.renamed << ' ' << each.broker << ' ' << each.list << '\n';
  }
  return text.str();
}

}  // namespace

void FirstTags::open(const std::string& folder, const std::string& url) {
  path_ = folder.empty() ? "" : folder + "/first_tags";
  broker_ = short_hash(url);
  read();
}

void FirstTags::read() {
  std::ifstream file(path_);
  if (!file) return;
  devices_.clear();
  for (Device each; file >> std::quoted(each.address) >> std::quoted(each.topic) >>
                    std::quoted(each.name) >> std::quoted(each.tag) >> each.renamed >>
                    each.broker >> each.list;)
    devices_.push_back(each);
}

Result<void> FirstTags::take_list(const std::string& topic, const std::vector<Device>& listed) {
  static std::mutex file_mutex;
  const std::lock_guard lock(file_mutex);
  read();
  const std::string before = text_of_devices(devices_);
  const std::uint64_t list = short_hash(topic);
  const auto is_here = [&](const Device& each) {
    return each.broker == broker_ && each.list == list;
  };
  const auto with_address = [&](const Device& wanted) {
    return std::ranges::find(devices_, wanted.address, &Device::address);
  };
  const auto find_here = [&](std::string Device::* member, const std::string& text, bool removed) {
    return std::ranges::find_if(devices_, [&](const Device& each) {
      return is_here(each) && each.*member == text && (!removed || each.topic.empty());
    });
  };
  for (Device& each : devices_) {
    if (is_here(each)) each.topic.clear();
  }
  for (const Device& now : listed) {
    auto known = with_address(now);
    if (known == devices_.end() && devices_.size() >= kNamedDevicesMax) continue;
    // A device has its address as its name until somebody names it.
    if (known == devices_.end()) known = devices_.insert(known, {now.address, "", now.address});
    known->topic = now.topic;
    known->broker = broker_;
    known->list = list;
  }
  for (const Device& now : listed) {
    const auto own = with_address(now);
    if (own == devices_.end()) continue;
    // With its first name, a device replaces a removed one that had this name.
    auto replaced = devices_.end();
    if (own->name == own->address) {
      replaced = find_here(&Device::name, now.name, true);
      if (replaced == devices_.end()) replaced = find_here(&Device::tag, now.name, true);
    }
    if (replaced != devices_.end()) {
      own->tag = replaced->tag;
      own->renamed = replaced->renamed;
    } else if (own->tag.empty()) {
      const bool taken = find_here(&Device::tag, now.name, false) != devices_.end();
      own->tag = taken ? now.name + " " + now.address : now.name;
    }
    own->name = now.name;
    own->renamed = own->renamed || own->name != own->tag;
    if (replaced != devices_.end()) devices_.erase(replaced);
  }
  const std::string after = text_of_devices(devices_);
  if (path_.empty() || after == before) return {};
  return security::write_private_file(path_, after);
}

const FirstTags::Device* FirstTags::on(const std::string& topic) const {
  for (const Device& each : devices_) {
    if (each.broker == broker_ && each.topic == topic) return &each;
  }
  return nullptr;
}

bool FirstTags::is_former_name(const std::string& name) const {
  return std::ranges::any_of(devices_, [&](const Device& each) {
    return each.broker == broker_ && !each.topic.empty() && each.tag == name && each.name != name;
  });
}

}  // namespace dunlin::inputs
