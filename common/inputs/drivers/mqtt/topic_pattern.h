#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/core/log/tags.h"
#include "dunlin/result.h"

namespace dunlin::inputs {

// Returns the parts of a topic or a filter between its slashes, also the empty ones.
std::vector<std::string_view> levels_of(std::string_view topic);

class StreamTemplate;

// A topic filter whose levels may be tags, such as "zigbee2mqtt/{room}". Such a level matches like
// "+". A last level such as "{room#}" matches like "#", and its tag has all remaining levels. The
// name "_field" makes no tag, but names the message's value.
class TopicPattern {
 public:
  // Returns `invalid_argument` for an invalid filter or name of a tag. Before the last level,
  // "{room#}" stands for `depth` levels.
  static Result<TopicPattern> from(std::string_view text, int depth = 1);

  const std::string& filter() const { return filter_; }

  struct Parts {
    Tags tags;
    std::string rest;    // the topic without the levels in braces
    std::string field;   // the level {_field}
    std::string source;  // the topic with "+" in place of that level
  };
  // The topic must match the filter. An empty level gives no tag.
  Parts split(std::string_view topic) const;

  // Returns whether a level tells the topic from other topics of the input, but is neither in
  // braces nor a part of the stream's name. `all` has the input's patterns. The topic must match
  // the filter.
  bool has_unused_level(std::string_view topic, std::span<const TopicPattern> all,
                        const StreamTemplate& stream) const;

 private:
  bool may_share_series(const TopicPattern& other, const StreamTemplate& stream) const;
  std::vector<std::string_view> untagged_levels() const;

  std::string filter_;
  std::vector<std::string> levels_;  // those of the filter, without "$share" and its group
  std::vector<std::string> tags_;    // the tag of each of these levels, or ""
};

// Derives the name of a stream from the topic of a message.
class StreamTemplate {
 public:
  // Returns `invalid_argument` for a placeholder other than {topic} or {n}.
  static Result<StreamTemplate> from(std::string_view text);
  // {topic} stands for `untagged`, if that is given. Returns `malformed` when the topic has too few
  // levels.
  Result<std::string> name(std::string_view topic,
                           std::optional<std::string_view> untagged = {}) const;
  // Returns whether the names contain this level of their topic.
  bool has_level(std::size_t level) const;

 private:
  static constexpr int kLiteral = -2, kTopic = -1;
  struct Part {
    // Says which level of the MQTT topic (a part between slashes) goes into the stream's name. The
    // special value kTopic means the whole topic, and kLiteral means the fixed text in `literal`.
    int level;
    std::string literal;
  };
  std::vector<Part> parts_;
};

}  // namespace dunlin::inputs
