#include <algorithm>
#include <condition_variable>
#include <map>
#include <mutex>
#include <set>

#include "common/base/config/definition.h"
#include "common/base/config/tree.h"
#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/formats/field_spec.h"
#include "common/inputs/cleaning/cleaned_input.h"
#include "common/inputs/hardware/chips.h"
#include "common/inputs/input.h"
#include "common/inputs/list.h"
#include "common/inputs/settings/logins.h"
#include "common/inputs/settings/presets.h"
#include "common/inputs/settings/settings_check.h"
#include "common/node/topics.h"

namespace dunlin::inputs {

#define DUNLIN_DECLARE_INPUT(name) \
  Result<std::unique_ptr<Input>> make_##name##_input(config::Table& table);
DUNLIN_FOR_EACH_INPUT(DUNLIN_DECLARE_INPUT)

namespace {

using Factory = Result<std::unique_ptr<Input>> (*)(config::Table& table);
#define DUNLIN_NAME_INPUT(name) {#name, make_##name##_input},
const std::map<std::string, Factory> kFactories = {{OneWire::kType, make_ds18b20_input},
                                                   DUNLIN_FOR_EACH_INPUT(DUNLIN_NAME_INPUT)};

// In CSV, [input.columns] and `tags` list all that a reading has.
void check_cleaned_columns(config::Table& table, const std::string& type) {
  const auto has = [&](const char* key) { return std::ranges::count(table.keys(), key) > 0; };
  if (type == "mqtt" || has("map")) return;  // a topic or a rule can add names
  if (!has("clean") || !has("columns")) return;
  if (type != "csv" && !(has("format") && table.text("format") == "csv")) return;
  std::vector<Field> fields;
  for (const auto& [column, text] : table.table("columns").text_pairs()) {
    const Result<FieldSpec> spec = parse_field_spec(text);
    fields.push_back(spec.ok() ? spec->field : Field{});
  }
  if (fields.empty()) return;
  for (const std::string& tag : table.text_or_texts("tags"))
    fields.push_back({tag, FieldType::tag});
  check_cleaned_names(table, fields);
}

// Rejects an input that needs the address or the pins of an earlier one.
class UsedWires {
 public:
  void add_chip(const WiredChip& chip, config::Table& table) {
    const auto same = [&](const WiredChip& each) {
      return each.sys == chip.sys && each.bus == chip.bus && each.address == chip.address &&
             each.chip_select == chip.chip_select;
    };
    if (std::ranges::any_of(chips_, same))
      table.add_error(chip.chip_select ? "chip_select" : "address",
                      "another [[input]] has the same one, and each chip needs its own",
                      config::Mistake::Kind::conflict);
    if (chip.chip_select && spi_pin_taken_)
      table.add_error("chip_select",
                      "SPI needs GPIO 7 to 11, but another [[input]] has one of them as its pin",
                      config::Mistake::Kind::conflict);
    has_spi_ = has_spi_ || chip.chip_select.has_value();
    chips_.push_back(chip);
  }

  void add_pins(config::Table& table) {
    for (const std::string& pin : table.scalars("pin")) {
      if (const int number = number_from<int>(pin).value_or(0); number < 7 || number > 11) continue;
      spi_pin_taken_ = true;
      if (has_spi_)
        table.add_error("pin", "another [[input]] needs GPIO 7 to 11 for SPI",
                        config::Mistake::Kind::conflict);
    }
  }

 private:
  std::vector<WiredChip> chips_;
  bool has_spi_ = false, spi_pin_taken_ = false;
};

Result<std::unique_ptr<Input>> make_wired_input(config::Table& table, UsedWires& wires) {
  if (!table.has("type")) return table.give_up("type", "missing");
  const std::string type = table.choice("type", "", input_types());
  if (type.empty()) return table.give_up("type", "unknown type of input");
  Steps steps = Steps::from(table);
  Tags tags = fixed_tags_key(table);
  if (const std::optional<WiredChip> wired = WiredChip::from(type, table)) {
    wires.add_chip(*wired, table);
    return cleaned_input(make_chip_input(*wired, table), std::move(steps), std::move(tags));
  }
  if (type == OneWire::kType) wires.add_pins(table);
  DUNLIN_ASSIGN(std::unique_ptr<Input> input, kFactories.at(type)(table));
  check_cleaned_columns(table, type);
  return cleaned_input(std::move(input), std::move(steps), std::move(tags));
}

// Refuses programs, the standard input and hidden values, unless the device's own files have them.
void check_remote_keys(config::Table& table) {
  for (const auto& [key, value] : table.tree()->members) {
    if (!value.remote) continue;
    if (key == "command") {
      table.add_error(key, "names a program, so only the device's own configuration may set it");
    } else if (key == "type" && value.text == "stdin") {
      table.add_error(key, "only the device's own configuration may read the standard input");
    } else if (key != "password" && value.text.find(config::kHidden) != std::string::npos) {
      table.add_error(key, "has a hidden part, which this device cannot fill in; enter all of it");
    }
  }
}

// Compares two values. In an [[input]] itself, the name and the password do not count. A value that
// an outline hides equals no other value.
bool same_settings(const config::Tree& a, const config::Tree& b, bool is_input = false) {
  const auto counted = [is_input](const config::Tree& table) {
    std::map<std::string_view, const config::Tree*> members;
    for (const auto& [key, value] : table.members) {
      if (!is_input || (key != "id" && !key.starts_with("password"))) members[key] = &value;
    }
    return members;
  };
  const auto same_item = [](const auto& x, const auto& y) { return same_settings(x, y); };
  const auto same_member = [](const auto& x, const auto& y) {
    return x.first == y.first && same_settings(*x.second, *y.second);
  };
  const std::string text = scalar_text(a);
  const bool same_text = text == scalar_text(b) && text.find(config::kHidden) == text.npos;
  return (a.kind == config::Tree::Kind::table || same_text) &&
         std::ranges::equal(a.items, b.items, same_item) &&
         std::ranges::equal(counted(a), counted(b), same_member);
}

// Returns the stream of an input that puts all its readings into one series, or else "".
std::string untagged_stream(config::Tree& input) {
  constexpr std::string_view kTypes[] = {"csv",         "exec",   "file",   "gpio",  "http",
                                         "http_poller", "modbus", "serial", "socket"};
  const auto text = [&](const char* key) { return input.find(key) ? input.find(key)->text : ""; };
  for (const char* const key : {"preset", "tags", "fixed_tags", "slaves", "name"}) {
    if (input.find(key) != nullptr) return "";
  }
  if (text("format") == "line_protocol") return "";
  if (const config::Tree* const topics = input.find("topics"); topics && text("type") == "mqtt") {
    const std::string only = topics->items.size() == 1 ? topics->items[0].text : "#";
    return (only + text("stream")).find_first_of("+#{") == only.npos ? text("stream") : "";
  }
  if (std::ranges::count(kTypes, text("type")) == 0) return "";
  return input.find("stream") != nullptr ? text("stream") : text("type");
}

bool has_tags_of_owner(config::Tree& input) {
  if (input.find("preset") != nullptr) return false;
  const config::Tree* const topics = input.find("topics");
  const auto has_tag = [](const config::Tree& topic) { return topic.text.contains('{'); };
  return input.find("tags") != nullptr || input.find("fixed_tags") != nullptr ||
         (topics != nullptr && std::ranges::any_of(topics->items, has_tag));
}

// Returns the fields that an input's settings list. It is empty if the messages choose them.
std::set<std::string> listed_fields(config::Tree& input) {
  std::set<std::string> names;
  const auto add = [&](const config::Tree* definition) {
    if (definition != nullptr) names.insert(definition->text.substr(0, definition->text.find(':')));
  };
  add(input.find("field"));
  for (auto& [key, value] : input.members) {
    for (config::Tree& each : value.items) {
      if (key == "register") add(each.find("field"));
    }
    for (const auto& [name, definition] : value.members) {
      if (key == "fields" || key == "columns") add(&definition);
      if (key == "lines") names.insert(name);
    }
  }
  return names;
}

bool may_share_a_field(config::Tree& a, config::Tree& b) {
  const std::set<std::string> of_a = listed_fields(a), of_b = listed_fields(b);
  return of_a.empty() || of_b.empty() ||
         std::ranges::any_of(of_a, [&](const std::string& name) { return of_b.contains(name); });
}

// Returns the keys that say where an input finds its source.
std::string address_of_input(config::Tree& input) {
  std::string address;
  for (const char* const key :
       {"type", "preset", "url", "topics", "port", "slave", "listen", "path", "socket", "file",
        "command", "chip", "bus", "address", "chip_select"}) {
    if (const config::Tree* const value = input.find(key); value != nullptr && !value->is_default)
      address += key + ("=" + config::inline_toml(*value)) + "\n";
  }
  return address;
}

// Stands for an input whose settings are wrong.
class WrongInput final : public Input {
 public:
  explicit WrongInput(std::string error) : error_(std::move(error)) {}
  Result<void> run(InputSink&, std::stop_token) override { return {Errc::config, error_}; }

 private:
  const std::string error_;
};

class InputReader {
 public:
  explicit InputReader(std::string data_dir) : data_dir_(std::move(data_dir)) {}
  std::vector<ConfiguredInput> take() {
    for (const auto& [at, own] : untagged_) {
      for (const auto& [other_at, other] : untagged_) {
        if (all_[at].stream == all_[other_at].stream &&
            all_[at].contents != all_[other_at].contents && may_share_a_field(*own, *other))
          all_[at].may_mix = true;
      }
    }
    return std::move(all_);
  }

  void read(config::Table& table) {
    if (table.has("preset") && --presets_left_ < 0)
      return table.add_error("preset", "at most 32 inputs may have one");
    check_remote_keys(table);
    resolve_login(table, data_dir_);
    std::string contents = table.contents();
    const std::string preset = apply_preset(table);
    if (table.has("preset") && !table.has("type")) {
      for (const std::string& key : table.keys()) (void)table.has(key);  // one error is enough
      return;
    }
    const std::string type = table.required_text("type");
    const std::string id = table.text("id", preset.empty() ? type : preset);
    if (table.has("id") && !is_input_name(id))
      table.add_error("id", "should have 1 to 64 letters, digits, '_' or '-'");
    // The kernel does not tell which pin a thermometer is on, so two inputs would read the same
    // ones.
    if (type == OneWire::kType && std::ranges::count(all_, type, &ConfiguredInput::type) > 0)
      table.add_error("type",
                      "one input reads every ds18b20; give it all pins, as in pin = [4, 17]");
    const Duration sleep_max = table.duration("sleep_max", Duration());
    Result<std::unique_ptr<Input>> input = make_wired_input(table, wires_);
    const bool joins_sources = table.boolean("join_sources", false);
    refuse_repeat(table, id);
    const config::Tree* const stream = table.tree()->find("stream");
    const config::Tree* const given = table.tree()->find("interval");
    const auto interval = parse_duration(given == nullptr ? "" : given->text);
    if (!input.ok()) return;
    all_.push_back({type, id, *std::move(input), std::move(contents), sleep_max,
                    interval.ok() ? *interval : Duration(), stream == nullptr ? type : stream->text,
                    address_of_input(*table.tree()), table.has("id"), joins_sources});
    all_.back().tags_sensors = has_tags_of_owner(*table.tree());
    if (!joins_sources && !untagged_stream(*table.tree()).empty())
      untagged_.emplace(all_.size() - 1, table.tree());
  }

  // Turns the errors of the table into an input that fails.
  void read_isolated(config::Table& table) {
    const std::string name = config::name_of_table("input", *table.tree());
    const std::size_t before = all_.size(), earlier = earlier_.size();
    const std::vector<config::Mistake> errors = table.mistakes_of([&] { read(table); });
    if (errors.empty()) return;
    const std::string id = is_input_name(name) ? name : "input";
    const std::string type = all_.size() > before ? all_.back().type : "input";
    const KeyError first = key_error(errors.front());
    const std::string error = config::without_secrets(first.text(), table.contents());
    all_.resize(before);
    earlier_.resize(earlier);
    untagged_.erase(before);
    all_.push_back({type, id, std::make_unique<WrongInput>(error), id + error});
  }

 private:
  // One input reads all plugs on a broker, but people add another input for their second plug. An
  // error in a file would stop the program, so only an input from the settings is refused.
  void refuse_repeat(config::Table& table, const std::string& id) {
    const auto is_equal = [&](const auto& each) {
      return same_settings(*each.second, *table.tree(), true);
    };
    const auto other =
        table.tree()->remote ? std::ranges::find_if(earlier_, is_equal) : earlier_.end();
    if (other != earlier_.end())
      table.add_error("id", "the inputs " + other->first + " and " + id +
                                " would read the same sensors, and store each reading twice");
    earlier_.emplace_back(id, table.tree());
  }

  const std::string data_dir_;
  std::vector<ConfiguredInput> all_;
  std::vector<std::pair<std::string, config::Tree*>> earlier_;  // with their ids
  std::map<std::size_t, config::Tree*> untagged_;               // by their positions in `all_`
  UsedWires wires_;
  int presets_left_ = 32;  // each takes memory, and a gateway reads what devices report
};

}  // namespace

bool is_input_name(std::string_view name) {
  return node::is_topic_level(name) && name.find('.') == name.npos;
}

std::vector<std::string> input_types() {
  std::vector<std::string> types = chip_types();
  for (const auto& [type, factory] : kFactories) types.push_back(type);
  std::ranges::sort(types);
  return types;
}

Result<std::unique_ptr<Input>> make_input(config::Table& table) {
  UsedWires wires;
  apply_preset(table);
  return make_wired_input(table, wires);
}

std::vector<ConfiguredInput> read_inputs(config::Table& root, const std::string& data_dir) {
  InputReader reader(data_dir);
  for (config::Table& table : root.tables("input")) {
    if (!table.is_foreign() && (table.tree()->remote || table.is_remote("password"))) {
      reader.read_isolated(table);
    } else {
      reader.read(table);
    }
  }
  return reader.take();
}

bool wait_for(std::stop_token stop, std::chrono::microseconds duration) {
  std::mutex mutex;
  std::condition_variable_any woken;
  std::unique_lock lock(mutex);
  woken.wait_for(lock, stop, duration, [] { return false; });
  return !stop.stop_requested();
}

}  // namespace dunlin::inputs
