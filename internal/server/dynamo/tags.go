package dynamo

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// The limits of a table's tags.
const (
	maxTags     = 50
	maxTagKey   = 128 // characters
	maxTagValue = 256
)

type tag struct{ Key, Value string }

type tags []tag

func (all tags) check(v *violations) {
	for i, t := range all {
		v.text(fmt.Sprintf("tags.%d.member.key", i+1), t.Key, 1, maxTagKey)
		v.text(fmt.Sprintf("tags.%d.member.value", i+1), t.Value, 0, maxTagValue)
	}
}

func (all tags) addTo(t *schema.Table) error {
	for _, given := range all {
		if t.Tags == nil {
			t.Tags = map[string]string{}
		}
		t.Tags[given.Key] = given.Value
		if len(t.Tags) > maxTags {
			return apierr.Invalid("A table can have at most %d tags", maxTags)
		}
	}
	return nil
}

type tagsInput struct {
	ResourceArn string
	Tags        tags
	TagKeys     []string
}

func (in *tagsInput) checkARN() error {
	_, err := nameInARN(in.ResourceArn)
	return err
}

func (c *call) tagResource(ctx context.Context, in *tagsInput) (empty, error) {
	if err := in.checkARN(); err != nil {
		return empty{}, err
	}
	var v violations
	v.required("tags", in.Tags != nil)
	in.Tags.check(&v)
	_, err := c.alter(ctx, &in.ResourceArn, v, in.Tags.addTo)
	return empty{}, err
}

func (c *call) untagResource(ctx context.Context, in *tagsInput) (empty, error) {
	if err := in.checkARN(); err != nil {
		return empty{}, err
	}
	var v violations
	v.required("tagKeys", in.TagKeys != nil)
	_, err := c.alter(ctx, &in.ResourceArn, v, func(t *schema.Table) error {
		for _, key := range in.TagKeys {
			delete(t.Tags, key)
		}
		return nil
	})
	return empty{}, err
}

type listTagsInput struct {
	tagsInput
	NextToken string
}

func (c *call) listTags(ctx context.Context, in *listTagsInput) (out struct{ Tags tags }, _ error) {
	if err := in.checkARN(); err != nil {
		return out, err
	}
	if in.NextToken != "" {
		return out, apierr.Invalid("A NextToken is not supported, because the first answer has all tags. Leave it out.")
	}
	t, err := c.schemaOf(ctx, &in.ResourceArn)
	if err != nil {
		return out, err
	}
	out.Tags = tags{}
	for _, key := range slices.Sorted(maps.Keys(t.Tags)) {
		out.Tags = append(out.Tags, tag{key, t.Tags[key]})
	}
	return out, nil
}
