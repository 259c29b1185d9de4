#include "agent/agent_config.h"

#include <algorithm>

#include "common/node/topics.h"

namespace dunlin::agent {

namespace {

void read_programs(config::Table& root, AgentConfig& out) {
  for (config::Table& table : root.tables("program")) {
    AgentConfig::AllowedProgram program{table.required_text("name"), table.texts("command"),
                                        table.duration("timeout", std::chrono::minutes(5))};
    if (program.command.empty())
      table.add_error("command", "should be the program and its arguments, such as [\"sync\"]");
    if (std::ranges::count(out.programs, program.name, &AgentConfig::AllowedProgram::name) > 0)
      table.add_error("name", "another [[program]] has this name");
    out.programs.push_back(std::move(program));
  }
}

void read_outputs(config::Table& root, AgentConfig& out) {
  for (config::Table& table : root.tables("output")) {
    AgentConfig::Output output{table.required_text("name"), table.text("chip", "/dev/gpiochip0"),
                               table.required_text("line"), table.boolean("active_low", false)};
    for (const AgentConfig::Output& other : out.outputs) {
      if (other.name == output.name) table.add_error("name", "another [[output]] has this name");
      if (other.chip == output.chip && other.line == output.line)
        table.add_error("line", "another [[output]] has this line");
    }
    out.outputs.push_back(std::move(output));
  }
}

}  // namespace

AgentConfig read_agent_config(config::Table& root, const std::string& data_dir) {
  AgentConfig out;
  out.outline = root.outline();
  out.inputs = inputs::read_inputs(root, data_dir);
  read_programs(root, out);
  read_outputs(root, out);
  config::Table manage = root.table("manage");
  // Whoever has the key of a group may write its data, but must not command its machines.
  out.managed = manage.boolean("enabled", !root.has("group"));
  if (out.managed && root.has("group"))
    manage.add_error("enabled", "cannot be true in a group, from which a peer takes no orders");
  out.device_class = manage.text("class");
  if (!out.device_class.empty() && !node::is_topic_level(out.device_class))
    manage.add_error("class", "should have 1 to 64 letters, digits, '_', '.' or '-'");
  out.rollback_after = manage.duration("rollback_after", std::chrono::minutes(10));
  if (out.rollback_after < std::chrono::seconds(3))
    manage.add_error("rollback_after", "should be at least 3s");
  return out;
}

Result<AgentConfig> load_agent_config(const std::string& file, const fleet::Settings& settings) {
  for (const auto& [key, value] : settings) {
    DUNLIN_TRY(fleet::check_setting_key(key));
    if (std::ranges::any_of(value, [](unsigned char c) { return c < ' ' && c != '\t'; }))
      return {Errc::invalid_argument, "cannot set " + key + ": the value has a control character"};
  }
  DUNLIN_ASSIGN(auto document,
                config::Document::load({file, config::process_environment(), settings}));
  daemon::NodeConfig node = daemon::read_node_config(document.root(), Role::agent);
  AgentConfig out = read_agent_config(document.root(), node.database.data_dir);
  out.node = std::move(node);
  out.node.file = file;
  std::string errors;
  for (const std::string& error : document.errors()) errors += (errors.empty() ? "" : "; ") + error;
  if (!errors.empty()) return {Errc::config, errors};
  return out;
}

}  // namespace dunlin::agent
