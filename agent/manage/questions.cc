#include "agent/manage/questions.h"

#include "common/base/telemetry/log.h"

namespace dunlin::agent {

namespace {

constexpr std::size_t kAnsweredMax = 64;
constexpr UtcMicros kTestAgeMax = 10 * 60 * UtcMicros{1'000'000};

}  // namespace

void Questions::send(const fleet::Question& question, const std::string& answer) {
  const bool fits = answer.size() < fleet::kAnswerBytesMax - 1024;
  const Result<Bytes> sealed =
      fleet::seal_answer(question, fits ? answer : inputs::error_answer("the answer is too large"));
  // The gateway tells its user if no answer comes.
  if (sealed.ok()) (void)device_.publish(fleet::kAnswerTopic + device_.id(), *sealed);
}

bool Questions::is_replayed(const fleet::Question& question) {
  if (std::ranges::count(answered_, question.id) > 0) return true;
  if (answered_.size() == kAnsweredMax) answered_.pop_front();
  answered_.push_back(question.id);
  return false;
}

void Questions::answer(const fleet::Question& question) {
  using enum fleet::Question::Kind;
  if (is_replayed(question)) return;
  if (question.kind == configuration) return device_.report_configuration(/*asked=*/true);
  if (question.kind != test)
    return send(question,
                inputs::describe_system(device_.sampler(), question.kind == system_and_log));
  if (const Moment now = node::Node::now();
      now.confirmed() && question.time < now.utc - kTestAgeMax)
    return send(question, inputs::error_answer(
                              "the device's clock is over ten minutes ahead of the gateway's"));
  const auto load =
      [file = device_.config().node.file](
          const fleet::Settings& settings) -> Result<std::vector<inputs::ConfiguredInput>> {
    DUNLIN_ASSIGN(AgentConfig config, load_agent_config(file, settings));
    return std::move(config.inputs);
  };
  const auto done = [this, question](const std::string& answer, bool interrupted) {
    if (interrupted) interrupted_ = true;
    device_.wake();
    send(question, answer);
  };
  tester_.start({question.input,
                 inputs::with_input(device_.settings(), question.input, question.settings),
                 question.wait, load, done});
}

Duration Questions::work() {
  if (!interrupted_.exchange(false)) return kIdle;
  const Result<void> started = device_.start_missing_inputs();
  if (started.ok()) return kIdle;
  telemetry::warn("input_not_restarted", {{"error", started.error().message()}});
  interrupted_ = true;
  return std::chrono::minutes(1);
}

}  // namespace dunlin::agent
