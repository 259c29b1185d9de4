// Parses arbitrary bytes as a configuration file and constructs its sensor inputs. Every error must
// have a message, and syntax errors must also have a position.
#include "common/base/config/table.h"
#include "common/inputs/input.h"
#include "common/inputs/settings/settings_check.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

namespace {

void ask_everything(config::Table& root) {
  config::Table node = root.table("node");
  node.required_text("name");
  node.choice("overflow", "drop_oldest", {"drop_oldest", "refuse_new"});
  node.duration("interval", std::chrono::seconds(1));
  node.size("max_bytes", 0);
  node.real("speed", 0, 0, 1000);
  node.integer("flush_readings", 1, 1, 1000);
  node.boolean("header", true);
  root.texts("cells");
  root.table("broker").text_pairs();
  for (config::Table& input : root.tables("input")) {
    // Skip `mqtt` inputs: constructing one may read files at paths that the fuzzer chose.
    if (input.text("type") != "mqtt") (void)inputs::make_input(input);
  }
}

// Does what a gateway does with a device's report. Returns whether the outline is well-formed.
bool check_outline(const std::string& outline) {
  (void)inputs::error_of_settings({outline}, {{"input.modbus.register.a.field", "b"}});
  for (const auto& [name, definition] : inputs::definitions_of({outline}))
    (void)config::file_toml(definition);
  const auto document = config::Document::from_outline(outline, {});
  if (document.ok()) (void)document->values();
  return document.ok();
}

}  // namespace

void take(ByteView input) {
  check_outline(std::string(as_text(input)));
  if (const auto tables = config::parse_definitions(as_text(input), "fuzz.toml"); tables.ok()) {
    for (const config::Tree& table : *tables)
      (void)inputs::error_of_settings({}, {{"input.a", config::inline_toml(table)}});
  }
  const config::Environment environment = {{"DUNLIN_NODE__NAME", "a"}, {"NAME", "value"}};
  auto document = config::Document::parse(as_text(input), "fuzz.toml", environment);
  if (!document.ok()) {
    DUNLIN_CHECK(document.error().message().find("fuzz.toml") != std::string::npos);
    return;
  }
  DUNLIN_CHECK(check_outline(document->root().outline()));
  ask_everything(document->root());
  for (const std::string& error : document->errors()) DUNLIN_CHECK(!error.empty());
}

}  // namespace dunlin::fuzz
