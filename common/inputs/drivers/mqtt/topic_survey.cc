#include "common/inputs/drivers/mqtt/topic_survey.h"

#include "common/base/text/utf8.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kSurveyBytesMax = 2 << 20;
constexpr std::size_t kFirstLevelsMax = 16, kSecondLevelsMax = 4;
constexpr std::size_t kSurveyTopicBytesMax = 80, kSurveyListBytesMax = 450;

}  // namespace

TopicSurvey::TopicSurvey(const TransportOptions& link) {
  Result<std::unique_ptr<Transport>> made = make_transport(link);
  if (!made.ok()) return;
  transport_ = *std::move(made);
  (void)transport_->start(*this, {{"#", 0}}, Will{});
}

TopicSurvey::~TopicSurvey() {
  if (transport_) transport_->stop(true);
}

void TopicSurvey::on_disconnected(const Error& reason) {
  transport_->set_mode(Transport::Mode::closed);
  const std::lock_guard lock(mutex_);
  refused_ = refused_ || reason.code != Errc::closed;
}

void TopicSurvey::on_message(std::string_view topic, ByteView payload, bool) {
  const std::lock_guard lock(mutex_);
  bytes_ += topic.size() + payload.size();
  if (bytes_ > kSurveyBytesMax) transport_->set_mode(Transport::Mode::closed);
  const std::string name = fitted_utf8(topic, kSurveyTopicBytesMax);
  const std::string first = name.substr(0, name.find('/'));
  if (topics_.size() >= kFirstLevelsMax && !topics_.contains(first)) return;
  auto& examples = topics_[first];
  if (examples.size() < kSecondLevelsMax)
    examples.emplace(name.substr(0, name.find('/', first.size() + 1)), name);
}

std::string TopicSurvey::sentence() {
  const std::lock_guard lock(mutex_);
  std::string list;
  // Each first level gets an example before any gets its second.
  for (std::size_t turn = 0; turn < kSecondLevelsMax; ++turn) {
    for (const auto& [first, examples] : topics_) {
      if (turn >= examples.size() || list.size() > kSurveyListBytesMax) continue;
      list += (list.empty() ? "" : ", ") +
              std::next(examples.begin(), static_cast<std::ptrdiff_t>(turn))->second;
    }
  }
  if (!list.empty()) return "The broker has topics such as: " + list;
  return refused_ ? "The broker does not let this user list its topics."
                  : "The broker showed no other topic either. Do the sensors use this broker?";
}

}  // namespace dunlin::inputs
